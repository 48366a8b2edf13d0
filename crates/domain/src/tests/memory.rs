//! The memory that a key needs. A node holds every key of its region in memory.

use super::loading::load;
use super::test_region::{TestRegion, key_name};
use crate::model::command::PutKeyPolicy;
use crate::model::key::{Key, Material};
use crate::model::multi_region::{MultiRegion, Replica};
use crate::model::policy_text::PolicyText;
use crate::model::rows::Row;
use crate::{Command, State};
use std::sync::Arc;

const POLICY: &str = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}}"#;

fn policy(state: &State, number: u8) -> &PolicyText {
    &state.key(&key_name(number)).expect("a key").policy
}

/// A larger row moves to the allocator's next size class. Box a field that most keys do not use.
#[test]
fn rows_stay_within_their_size_class() {
    const REFERENCE_COUNTS: usize = 16;
    assert!(size_of::<Key>() + REFERENCE_COUNTS <= 320);
    assert!(size_of::<Material>() + REFERENCE_COUNTS <= 160);
    assert!(size_of::<MultiRegion>() <= 320);
    assert!(size_of::<Replica>() <= 112);
}

#[test]
fn keys_with_equal_policies_share_one_document() {
    let mut region = TestRegion::new();
    for number in [1, 2] {
        region.create_with(number, |command| command.policy = POLICY.to_owned());
    }
    assert!(policy(&region.state, 1).is_shared_with(policy(&region.state, 2)));

    // Decoding gives each stored row its own copy.
    let rows = region.state.rows().map(|mut row| {
        if let Row::Key(key) = &mut row {
            Arc::make_mut(key).policy = POLICY.into();
        }
        row
    });
    let loaded = load(rows).expect("distinct rows");
    assert!(policy(&loaded, 1).is_shared_with(policy(&loaded, 2)));
    assert_eq!(loaded, region.state);
}

#[test]
fn shared_policy_changes_for_one_key_and_is_freed_with_the_last() {
    let mut region = TestRegion::new();
    for number in [1, 2] {
        region.create_with(number, |command| command.policy = POLICY.to_owned());
    }
    let other = POLICY.replace("kms:*", "kms:Get*");
    let put = |number| {
        let (key, policy) = (key_name(number), other.clone());
        Command::PutKeyPolicy(PutKeyPolicy { key, policy })
    };

    region.run(put(1)).expect("done");
    assert_eq!(**policy(&region.state, 1), *other);
    assert_eq!(**policy(&region.state, 2), *POLICY);

    region.run(put(2)).expect("done");
    assert_eq!(region.state.derived.keys_per_policy.len(), 1);
}

#[test]
fn scan_keeps_only_policies_that_are_parsed_or_widely_shared() {
    let is_copied = |region: &TestRegion, number| {
        let key = region.state.key(&key_name(number)).expect("a key");
        let scanned = key.for_scan();
        assert_eq!(scanned, *key);
        !scanned.policy.is_shared_with(&key.policy)
    };
    let mut region = TestRegion::new();
    region.create(0);
    region.create_with(1, |command| command.policy = POLICY.replace("kms:*", "kms:Get*"));
    region.create_with(2, |command| command.policy = POLICY.to_owned());
    assert_eq!(
        [0, 1, 2].map(|number| is_copied(&region, number)),
        [false, true, true]
    );

    assert!(policy(&region.state, 1).document(kms_policy::Kind::Key).is_some());
    for number in 3..40 {
        region.create_with(number, |command| command.policy = POLICY.to_owned());
    }
    assert_eq!([1, 2].map(|number| is_copied(&region, number)), [false, false]);
}
