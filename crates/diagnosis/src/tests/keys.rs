//! Keys that are about to expire or be deleted.

use super::*;
use kms_proto::admin::v1::KeyWarning;

fn due_in(days: i64) -> KeyWarning {
    let mut key = KeyWarning {
        key_arn: format!("key/{days}"),
        ..KeyWarning::default()
    };
    key.deadline.get_or_insert_default().seconds = NOW_S + days * DAY_S;
    key
}

#[test]
fn earliest_expiries_are_named_and_the_rest_counted() {
    let mut world = World::healthy();
    world.health(US, |health| health.expiring_keys = (7..14).map(due_in).collect());

    let report = world.expect(&[(Kind::KeyMaterialExpires, Warning, US)]);
    let summary = &report.problems[0].summary;
    assert!(
        summary.starts_with("Imported material of key/7 expires in 7 days."),
        "{summary}"
    );
    assert!(
        summary.ends_with("11 days. This also affects at least 2 more keys."),
        "{summary}"
    );
}

#[test]
fn deletion_shows_the_newest_refusal_of_any_node() {
    let mut world = World::healthy();
    for (node, age_s) in world.nodes(US).skip(1).zip([600, 30]) {
        let mut key = due_in(3);
        key.refused_at.get_or_insert_default().seconds = NOW_S - age_s;
        node.health.as_mut().unwrap().needed_keys_pending_deletion = vec![key];
    }

    let report = world.expect(&[(Kind::DeletingNeededKey, Warning, US)]);
    assert_eq!(
        report.problems[0].summary,
        "key/3 will be deleted in 3 days. A caller was refused 30 seconds ago."
    );
}
