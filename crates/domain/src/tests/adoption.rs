//! AdoptKey: keys that keep the id that a previous KMS gave them.

use super::test_region::{TestRegion, create_key, make_imported};
use crate::model::command::{AdoptKey, CreateKey, PauseReadingThrough, ScheduleKeyDeletion};
use crate::{Command, KeyState};

fn adopt(key: CreateKey, enabled: bool) -> Command {
    Command::AdoptKey(Box::new(AdoptKey {
        key,
        aliases: ["alias/app".parse().expect("an alias")].into(),
        enabled,
        rotation_period_days: None,
        replicas: [].into(),
        is_replica: false,
        public_key_sha256: None,
    }))
}

#[test]
fn second_adoption_neither_enables_nor_revives_a_key() {
    let mut region = TestRegion::new();
    let key = create_key(1).name;
    region.run(adopt(create_key(1), false)).expect("adopted");
    let again = adopt(create_key(1), true);
    assert_eq!(region.refusal(again.clone()).0, "AlreadyExistsException");
    assert_eq!(region.key(key).state(), KeyState::Disabled);

    let deletion = ScheduleKeyDeletion {
        key,
        pending_window_days: 7,
    };
    region
        .run(Command::ScheduleKeyDeletion(deletion))
        .expect("scheduled");
    region.pulse();
    region.after_days(8);
    assert!(region.state.key(&key).is_none());
    assert_eq!(region.refusal(again).0, "AlreadyExistsException");
}

#[test]
fn first_import_keeps_the_state_of_an_adopted_key() {
    for (enabled, expected) in [(false, KeyState::Disabled), (true, KeyState::Enabled)] {
        let mut region = TestRegion::new();
        let mut key = create_key(1);
        make_imported(&mut key);
        let name = key.name;
        region.run(adopt(key, enabled)).expect("adopted");
        region.import(name, 1).expect("imported");
        assert_eq!(region.key(name).state(), expected);
    }
}

#[test]
fn pause_keeps_its_first_time_until_the_account_resumes() {
    let mut region = TestRegion::new();
    let key = create_key(1).name;
    region.run(adopt(create_key(1), true)).expect("adopted");
    let name = region.state.region().expect("a region").name.clone();
    let pause = |key_id, paused| {
        Command::PauseReadingThrough(PauseReadingThrough {
            region: name.clone(),
            account: key.account,
            key_id,
            paused,
        })
    };

    region.run(pause(Some(key.key_id), true)).expect("paused");
    let first = region.state.key_paused_at(&name, &key);
    assert!(first.is_some());
    assert_eq!(region.state.account_paused_at(&name, key.account), None);

    region.after_days(1);
    region.run(pause(Some(key.key_id), true)).expect("paused again");
    region.run(pause(None, true)).expect("account paused");
    assert_eq!(region.state.key_paused_at(&name, &key), first);
    assert_eq!(
        region.refusal(pause(Some(key.key_id), false)).0,
        "ValidationException"
    );

    region.run(pause(None, false)).expect("resumed");
    assert_eq!(region.state.key_paused_at(&name, &key), None);
}
