//! The creator of an access key, which records from earlier releases lack.

use super::*;
use crate::feature_level::KEPT_REVOCATIONS_LEVEL;
use crate::model::command::RaiseFeatureLevel;
use crate::model::identity::Creator;
use crate::multi_region::identities::home_row::ReplicatedIdentity;

fn bob() -> Creator {
    Creator {
        principal: user("bob"),
        access_key: Some(access_key_id(9)),
    }
}

fn record(revision: u64, creator: Option<Creator>) -> AccessKeyRecord<WrappedMaterial> {
    let IdentityRecord::AccessKey(record) = access_key_record(1, AccessKeyStatus::Active, revision) else {
        panic!("expected an access key");
    };
    AccessKeyRecord { creator, ..record }
}

#[test]
fn follower_learns_the_creator_and_never_forgets_it() {
    let mut region = follower();
    let raise = RaiseFeatureLevel {
        level: KEPT_REVOCATIONS_LEVEL,
    };
    region.run(Command::RaiseFeatureLevel(raise)).expect("raised");

    for (revision, sent, stored) in [
        (1, None, None),
        (1, Some(bob()), Some(bob())),
        (1, None, Some(bob())),
        (2, None, Some(bob())),
    ] {
        let outcome = accept_from(
            &mut region,
            DUBLIN,
            IdentityRecord::AccessKey(record(revision, sent)),
        );
        assert_eq!(outcome, IdentityOutcome::Adopted { revision });

        let row = region.state.access_key(&access_key_id(1)).expect("a row");
        assert_eq!(row.creator, stored);
    }
}

#[test]
fn successor_keeps_a_creator_that_either_copy_has() {
    let with = record(1, Some(bob())).row(&at(DUBLIN));
    let without = record(2, None).row(&at(DUBLIN));

    assert_eq!(
        with.clone()
            .with_report(&crate::State::default(), &without)
            .creator,
        Some(bob())
    );
    assert_eq!(
        without.with_report(&crate::State::default(), &with).creator,
        Some(bob())
    );
}
