//! The creator of an access key, among regions of which only some can store it.

use super::*;
use crate::feature_level::KEPT_REVOCATIONS_LEVEL;
use crate::messages::AnyShipment;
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

    assert_eq!(with.clone().with_stricter_status(&without).creator, Some(bob()));
    assert_eq!(without.with_stricter_status(&with).creator, Some(bob()));
}

#[test]
fn older_region_receives_a_final_record_without_the_creator() {
    let shipment = |creator| {
        AnyShipment::Identity(IdentityShipment {
            from: at(DUBLIN),
            from_incarnation: Incarnation([1; 16]),
            to: at(SINGAPORE),
            lost_home: None,
            record: IdentityRecord::AccessKey(record(1, creator)),
        })
    };

    for (level, creator) in [
        (KEPT_REVOCATIONS_LEVEL - 1, None),
        (KEPT_REVOCATIONS_LEVEL, Some(bob())),
    ] {
        let mut fitted = shipment(Some(bob()));
        let must_resend = fitted.fit_level(level);
        assert!(!must_resend);
        assert_eq!(fitted, shipment(creator));
    }
}
