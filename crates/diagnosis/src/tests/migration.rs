//! Reading through to a previous KMS.

use super::*;
use kms_proto::admin::v1::RegionalAccount;

const ACCOUNT_IN_US: &str = "111122223333 in us-east-1";

fn account_in_us() -> RegionalAccount {
    RegionalAccount {
        account_id: "111122223333".to_owned(),
        region: US.to_owned(),
    }
}

/// Returns the summary of the problem with the migration, if there is one.
fn summary(world: &World) -> Option<String> {
    let mut problems = diagnose(&world.0).problems.into_iter();
    Some(
        problems
            .find(|problem| problem.code == Kind::MigrationImpaired)?
            .summary,
    )
}

#[test]
fn stand_in_must_read_through_like_its_partner() {
    let mut world = World::healthy();
    world.health(EU, |health| {
        health.stand_in_partners = [(US.to_owned(), true)].into()
    });
    world.health(US, |health| health.previous_kms_accounts = vec![account_in_us()]);
    assert_eq!(
        summary(&world).unwrap(),
        format!("On node 1 of {EU}, [[previous_kms]] is missing for account {ACCOUNT_IN_US}.")
    );

    world.health(EU, |health| health.previous_kms_accounts = vec![account_in_us()]);
    assert_eq!(summary(&world), None);

    world.health(US, |health| {
        health.paused_previous_kms_accounts = vec![account_in_us()]
    });
    assert!(summary(&world).unwrap().contains("is not paused"));

    world.health(EU, |health| {
        health.paused_previous_kms_accounts = vec![account_in_us()]
    });
    assert_eq!(summary(&world), None);
}
