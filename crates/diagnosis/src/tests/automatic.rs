//! A site takes an automatic step only while every one of its conditions holds.

use std::time::Duration;

use kms_proto::admin::v1::{AutomaticFailover, AutomaticStep};

use super::{AP, EU, Kind, US, Warning, World};
use crate::{Question, Wait, automatic_steps, diagnose};

type Change = fn(&mut World);

/// Two sites with a delay of 300 seconds, and a witness.
fn automatic() -> World {
    let mut world = World::healthy();
    for region in [US, EU, AP] {
        world.health(region, |health| {
            health.witness = region == AP;
            health.automatic_failover = Some(AutomaticFailover {
                after_s: (region != AP).then_some(300),
                ..Default::default()
            });
            for peer in &mut health.peers {
                (peer.witness, peer.awaits_failback) = (peer.region == AP, Some(false));
            }
        });
    }
    world
}

/// us-east-1 has returned after this many automatic failovers.
fn returned(failovers: u32) -> World {
    let mut world = automatic();
    world.view(EU, US, |peer| {
        (peer.awaits_failback, peer.automatic_failovers) = (Some(true), failovers);
        peer.awaits_automatic_failback = failovers > 0;
    });
    world
}

fn settings(world: &mut World, region: &str, change: impl Fn(&mut AutomaticFailover)) {
    world.health(region, |health| {
        change(health.automatic_failover.as_mut().unwrap())
    });
}

/// The verdict of eu-west-1 on us-east-1.
fn verdict(world: &World) -> Option<Result<Wait, String>> {
    let mut candidates = automatic_steps(&world.0, EU).into_iter();
    Some(candidates.find(|candidate| candidate.region == US)?.wait)
}

fn waits(unblocked_s: u64, is_ready: bool) -> Result<Wait, String> {
    Ok(Wait {
        unblocked: Duration::from_secs(unblocked_s),
        is_ready,
    })
}

fn answer(world: &World) -> String {
    let mut answers = diagnose(&world.0).regions.remove(0).answers.into_iter();
    answers
        .find(|answer| answer.question == Question::Failover)
        .unwrap()
        .text
}

#[test]
fn failover_is_ready_once_the_site_is_down_for_every_member() {
    let mut world = automatic();
    assert_eq!(verdict(&world), None);
    world.kill(US);
    world.silence(AP, US, 3_000);
    assert_eq!(verdict(&world), Some(waits(300, false)));
    world.silence(AP, US, 20_000);
    assert_eq!(verdict(&world), Some(waits(300, true)));

    // A site that has returned, and stops again before its failback, fails over again.
    world.view(EU, US, |peer| peer.awaits_automatic_failback = true);
    assert_eq!(verdict(&world), Some(waits(300, true)));

    // The check of any one node counts.
    let follower = world.nodes(EU).last().unwrap().health.as_mut().unwrap();
    follower.peers.last_mut().unwrap().balancer_reached_ms = Some(10_000);
    assert_eq!(verdict(&world), Some(waits(300, false)));

    settings(&mut world, EU, |settings| settings.after_s = None);
    assert_eq!(verdict(&world), None);
}

#[test]
fn each_condition_blocks_a_failover() {
    let cases: [(Change, &str); 10] = [
        (|world| world.silence(AP, US, 900), "responded only a moment ago"),
        (
            |world| world.view(EU, AP, |peer| peer.write_problem = Some("it is full".to_owned())),
            "ap-southeast-1 cannot write",
        ),
        (
            |world| {
                world.view(AP, US, |peer| {
                    (peer.problem, peer.last_heard_ms) = (None, Some(300))
                })
            },
            "ap-southeast-1 still reaches",
        ),
        (|world| world.kill(AP), "ap-southeast-1 is unreachable"),
        (|world| world.disconnect(AP), "ap-southeast-1 could not be asked"),
        (
            |world| {
                world
                    .nodes(AP)
                    .for_each(|node| node.newest_feature_level = kms_proto::floor::OLDEST_SERVED_LEVEL - 1)
            },
            "ap-southeast-1 could not be asked, or needs an upgrade",
        ),
        (
            |world| world.restore(AP, "CATCHING_UP"),
            "ap-southeast-1 is fenced",
        ),
        (
            |world| settings(world, AP, |settings| settings.suspended_s = Some(600)),
            "suspended it for another 10 minutes",
        ),
        (
            |world| world.view(EU, US, |peer| peer.balancer_reached_ms = Some(400)),
            "a load balancer still uses",
        ),
        (
            |world| settings(world, EU, |settings| settings.awaits_failback = true),
            "eu-west-1 has not failed back",
        ),
    ];

    for (change, words) in cases {
        let mut world = automatic();
        world.kill(US);
        change(&mut world);
        let verdict = verdict(&world).unwrap();
        assert!(
            verdict.as_ref().is_err_and(|obstacle| obstacle.contains(words)),
            "{words}: {verdict:?}"
        );
    }
}

#[test]
fn one_of_two_regions_never_acts_alone() {
    let mut world = automatic();
    world.kill(US);
    world.0.contexts.retain(|context| context.name != AP);
    world.health(EU, |health| health.peers.retain(|peer| peer.region != AP));
    assert_eq!(verdict(&world), Some(Err("no majority would be left".to_owned())));
}

#[test]
fn only_the_partner_of_three_sites_takes_over() {
    let mut world = World::healthy();
    for region in [US, EU, AP] {
        world.health(region, |health| {
            health.automatic_failover.get_or_insert_default().after_s = Some(300);
        });
    }
    world.health(AP, |health| {
        health.stand_in_partners = [(US.to_owned(), true)].into()
    });
    world.kill(US);

    assert_eq!(verdict(&world), None);
    assert_eq!(automatic_steps(&world.0, AP)[0].wait, waits(300, true));
}

#[test]
fn failback_follows_only_an_automatic_failover_and_waits_longer_each_time() {
    assert_eq!(verdict(&returned(0)), None);
    for (failovers, wait_s) in [(1, 900), (2, 1_800), (3, 3_600), (u32::MAX, 900 << 10)] {
        assert_eq!(verdict(&returned(failovers)), Some(waits(wait_s, true)));
    }
}

#[test]
fn decision_or_unhealthy_site_blocks_a_failback() {
    let cases: [(Change, &str); 8] = [
        (
            |world| world.view(EU, US, |peer| peer.imported_keys = 1),
            "--move-imported-material",
        ),
        (
            |world| world.health(EU, |health| health.disputed_resources = Some(1)),
            "--keep-disputed",
        ),
        (
            |world| world.health(US, |health| health.lost_revocations = 1),
            "--apply-revocations",
        ),
        (|world| world.restore(US, "CATCHING_UP"), "us-east-1 is fenced"),
        (
            |world| world.health(US, |health| health.disk_full = true),
            "not every node",
        ),
        (
            |world| world.view(US, EU, |peer| peer.lag_ms = Some(60_000)),
            "has not caught up",
        ),
        (
            |world| world.nodes(US).for_each(|node| node.is_rebuilt = true),
            "other steps",
        ),
        (
            |world| settings(world, US, |settings| settings.suspended_s = Some(60)),
            "suspended",
        ),
    ];

    for (change, words) in cases {
        let mut world = returned(1);
        change(&mut world);
        let verdict = verdict(&world).unwrap();
        assert!(
            verdict.as_ref().is_err_and(|obstacle| obstacle.contains(words)),
            "{words}: {verdict:?}"
        );
    }
}

#[test]
fn status_says_whether_and_when_a_site_fails_over() {
    assert_eq!(answer(&World::healthy()), "needs `kmsctl recover`");
    let mut world = automatic();
    assert_eq!(answer(&world), "automatic after 5 minutes");

    world.health(EU, |health| health.balancer_outdated = true);
    assert!(answer(&world).contains("lack the current headers"));
    world.health(EU, |health| health.balancer_outdated = false);

    settings(&mut world, AP, |settings| settings.suspended_s = Some(600));
    assert!(answer(&world).starts_with("not automatic, because an operator"));
    world.expect(&[(Kind::FailoverPaused, Warning, AP)]);

    let mut world = returned(1);
    settings(&mut world, EU, |settings| {
        settings.steps = vec![AutomaticStep {
            region: US.to_owned(),
            is_failback: true,
            due_in_s: Some(42),
            obstacle: None,
        }];
    });
    assert_eq!(answer(&world), "eu-west-1 fails back in 42 seconds");
    world.expect(&[(Kind::FailoverPaused, Warning, US)]);
}

#[test]
fn scheduled_failover_needs_no_command() {
    let mut world = automatic();
    world.kill(US);
    assert!(!diagnose(&world.0).regions[0].is_failover_scheduled);

    settings(&mut world, EU, |settings| {
        settings.steps = vec![AutomaticStep {
            region: US.to_owned(),
            due_in_s: Some(42),
            ..AutomaticStep::default()
        }];
    });
    let report = diagnose(&world.0);
    assert!(report.regions[0].is_failover_scheduled);
    assert!(report.problems[0].advice.starts_with("No command is needed"));
}
