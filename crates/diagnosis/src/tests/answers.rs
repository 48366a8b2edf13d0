//! Each answer is safe only while all of its evidence is present.

use kms_proto::admin::v1::{
    BackupChecks, Balancer, ContinuousBackup, NodeHealth, NodeSeals, OutageForecast, SealStatus,
};

use super::{AP, EU, US, World};
use crate::Outcome::{Partial, Safe, Unknown, Unsafe};
use crate::Question::{LoseDisks, LoseNode, LoseRegion, Now, Restart};
use crate::{HttpEndpoint, NodeError, Outcome, Question, diagnose};

/// Two sites with every protection, and a witness.
fn protected() -> World {
    let mut world = World::healthy();
    world.health(AP, |health| health.witness = true);
    for (region, partner) in [(US, EU), (EU, US)] {
        world.health(region, |health| {
            health.stand_in_partners.insert(partner.to_owned(), true);
            health.balancer_check_age_ms = Some(400);
            health.http_port = Some(7106);
            forecast(health).copies_checksums.insert(partner.to_owned(), 7);
            health.continuous_backup = Some(ContinuousBackup {
                required: true,
                ..ContinuousBackup::default()
            });
            health.backup_checks = Some(BackupChecks {
                proof_age_s: Some(240),
                ..BackupChecks::default()
            });
        });
    }

    world.0.http_endpoints.push(HttpEndpoint {
        context: US.to_owned(),
        url: "https://balancer:7106".to_owned(),
        problem: None,
    });
    world
}

fn forecast(health: &mut NodeHealth) -> &mut OutageForecast {
    health.outage_forecast.get_or_insert_default()
}

/// Checks an answer for us-east-1.
#[track_caller]
fn expect(world: &World, question: Question, outcome: Outcome, text: &str) {
    let answers = diagnose(&world.0).regions.remove(0).answers;
    let found = answers.iter().find(|answer| answer.question == question);
    assert!(
        found.is_some_and(|answer| answer.outcome == outcome && answer.text.contains(text)),
        "{answers:#?}"
    );
}

#[test]
fn partner_counts_only_if_the_regions_own_balancer_checks_it() {
    let balancer = |region: &str| Balancer {
        region: region.to_owned(),
        ..Balancer::default()
    };
    let mut world = protected();
    world.health(EU, |health| health.balancers = vec![balancer(EU)]);
    expect(&world, LoseRegion, Unknown, "no balancer checks both regions");

    // A balancer that setup has not generated names no region.
    for region in [US, ""] {
        world.health(EU, |health| {
            health.balancers = vec![balancer(EU), balancer(region)]
        });
        expect(&world, LoseRegion, Safe, "applications continue at eu-west-1");
    }
}

#[test]
fn applications_continue_only_behind_a_working_balancer() {
    let mut world = protected();
    expect(&world, LoseNode, Safe, "applications continue");
    expect(&world, LoseRegion, Safe, "applications continue at eu-west-1");

    world.context(US).nodes[0].endpoint = "https://balancer:7102".to_owned();
    expect(&world, LoseNode, Unknown, "is a single node");

    world.0.http_endpoints[0].problem = Some("connection refused".to_owned());
    expect(&world, LoseRegion, Unknown, "cannot connect");

    world.health(EU, |health| health.balancer_check_age_ms = Some(30_000));
    expect(&world, LoseRegion, Unknown, "no balancer checks both regions");

    world.health(US, |health| health.balancer_check_age_ms = None);
    expect(&world, LoseNode, Unknown, "no balancer checks it");
    world.expect(&[]);
}

#[test]
fn region_without_a_spare_voter_depends_on_its_stand_in() {
    let mut world = protected();
    world.context(US).nodes[2].result = Err(NodeError::Unreachable("refused".to_owned()));
    expect(&world, LoseNode, Safe, "the same as losing the region");

    world.disconnect(EU);
    expect(&world, LoseRegion, Unknown, "its partner was not checked");

    world.kill(EU);
    expect(&world, LoseNode, Unsafe, "applications stop (2 of 3 nodes serve)");
}

#[test]
fn differences_between_the_sites_qualify_the_answer() {
    let mut world = protected();
    world.health(EU, |health| {
        forecast(health).copies_checksums = [(US.to_owned(), 8)].into()
    });
    world.health(US, |health| forecast(health).doubts = vec!["grants".to_owned()]);
    expect(
        &world,
        LoseRegion,
        Unknown,
        "some calls may fail (copies differ, grants)",
    );

    world.health(US, |health| {
        forecast(health).stopping_keys = [("missing alias".to_owned(), 2)].into()
    });
    expect(&world, LoseRegion, Partial, "2 keys stop (missing alias)");

    world.health(EU, |health| health.outage_forecast = None);
    expect(&world, LoseRegion, Unknown, "has reported no forecast");
}

#[test]
fn guest_sessions_count_only_if_the_stand_in_accepts_them() {
    let mut world = protected();
    world.health(US, |health| forecast(health).accepts_guests = true);
    expect(&world, LoseRegion, Unknown, "no guest sessions");

    world.health(EU, |health| forecast(health).accepts_guests = true);
    expect(&world, LoseRegion, Safe, "applications continue");
}

#[test]
fn state_of_the_stand_in_and_its_link_raises_doubts() {
    let mut world = protected();
    world.health(EU, |health| health.disputed_resources = Some(1));
    expect(&world, LoseRegion, Unknown, "(disputed settings)");

    let mut world = protected();
    world.health(EU, |health| {
        health.stand_in_partners = [(US.to_owned(), false)].into()
    });
    expect(&world, LoseRegion, Unknown, "(incomplete stand-in)");

    let mut world = protected();
    world.silence(US, EU, 20_000);
    expect(&world, LoseRegion, Unknown, "(interrupted replication)");
}

#[test]
fn stand_in_does_not_cover_kmip_clients() {
    let mut world = protected();
    world.health(US, |health| {
        forecast(health).doubts = vec!["KMIP objects".to_owned()]
    });
    expect(
        &world,
        LoseRegion,
        Partial,
        "AWS clients continue at eu-west-1; KMIP clients need",
    );
}

#[test]
fn outage_says_whether_a_stand_in_serves() {
    let mut world = protected();
    world.kill(US);
    expect(&world, Now, Partial, "eu-west-1 stands in");
    assert!(
        diagnose(&world.0).problems[0]
            .effect
            .starts_with("eu-west-1 stands in for us-east-1")
    );

    world.0.http_endpoints[0].problem = Some("connection refused".to_owned());
    expect(&world, Now, Unknown, "nothing shows that callers reach it");

    world.health(EU, |health| health.standing_in_for = vec![US.to_owned()]);
    expect(&world, Now, Partial, "serves its callers");

    // Without a balancer, the calls are those of an operator, or of some of the applications.
    world.health(EU, |health| health.balancer_check_age_ms = None);
    expect(&world, Now, Unknown, "point its applications at eu-west-1");
    assert!(!diagnose(&world.0).regions[0].stand_in.as_ref().unwrap().serving);
    assert!(
        diagnose(&world.0).problems[0]
            .effect
            .contains("fail until you give them the endpoint")
    );

    world.restore(EU, "NOT_READMITTED");
    expect(&world, Now, Unsafe, "no partner serves");
}

#[test]
fn no_key_is_lost_only_with_required_and_proved_backups() {
    let mut world = protected();
    expect(
        &world,
        LoseDisks,
        Safe,
        "no used key is lost; restore tested 4m ago",
    );

    world.health(US, |health| health.continuous_backup = None);
    expect(&world, LoseDisks, Partial, "backups are not required");

    world.health(US, |health| {
        health.backup_checks.get_or_insert_default().proof_age_s = Some(9_000)
    });
    expect(&world, LoseDisks, Unknown, "no recent rehearsal");

    world.health(US, |health| {
        health.backup_checks.get_or_insert_default().findings =
            [("on_data_disk".to_owned(), String::new())].into();
    });
    expect(&world, LoseDisks, Unsafe, "see backup_store_local");

    world.health(US, |health| health.backup_interval_s = None);
    expect(&world, LoseDisks, Unsafe, "no backup");
}

#[test]
fn restart_depends_on_the_easiest_seal_that_opens() {
    let mut world = protected();
    let seal = |provider: &str, problem: Option<&str>| SealStatus {
        provider: provider.to_owned(),
        automatic: provider != "shamir",
        problem: problem.map(str::to_owned),
        ..SealStatus::default()
    };

    for (provider, problem, outcome, text) in [
        ("file", None, Safe, "a plain file"),
        ("pkcs11", None, Safe, "an HSM"),
        ("pkcs11", Some("no token"), Partial, "needs an operator"),
        ("kms", None, Partial, "only while the KMS"),
    ] {
        for node in world.nodes(US) {
            node.seals = Some(NodeSeals {
                root_key_id: Some(String::new()),
                seals: vec![seal("shamir", None), seal(provider, problem)],
                ..NodeSeals::default()
            });
        }
        expect(&world, Restart, outcome, text);
    }

    world.health(US, |health| {
        health.restart_problems = vec!["no certificate".to_owned()]
    });
    expect(&world, Restart, Unsafe, "see restart_would_fail");

    world.health(US, |health| {
        health.restart_problems.clear();
        health.snapshot_damage = Some("the snapshot file is truncated".to_owned());
    });
    expect(&world, Restart, Unsafe, "see snapshot_damaged");
}
