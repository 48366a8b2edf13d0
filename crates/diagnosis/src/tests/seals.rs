//! Sealed nodes.

use super::*;
use kms_proto::admin::v1::{NodeSeals, SealStatus};

fn problem_of_sealed_region(seals: &[SealStatus]) -> Problem {
    let mut world = World::healthy();
    world.0.contexts.retain(|context| context.name == US);
    for node in world.nodes(US) {
        *node = RegionStatusResponse {
            cluster: node.cluster.clone(),
            region: node.region.clone(),
            node_id: node.node_id,
            newest_feature_level: node.newest_feature_level,
            not_serving_reason: Some("sealed: no seal opens".to_owned()),
            is_formatted: true,
            seals: Some(NodeSeals {
                sealed: true,
                sealed_cause: Some("no seal opens".to_owned()),
                seals: seals.to_vec(),
                ..NodeSeals::default()
            }),
            ..RegionStatusResponse::default()
        };
    }
    let mut report = world.expect(&[(Kind::NodeSealed, Failing, US)]);
    report.problems.remove(0)
}

#[test]
fn region_with_shares_gets_the_unseal_command() {
    let problem = problem_of_sealed_region(&[SealStatus {
        provider: "shamir".to_owned(),
        ..SealStatus::default()
    }]);
    assert!(problem.commands[0].ends_with("seal unseal"), "{problem:?}");
}

#[test]
fn advice_without_any_seal_is_to_check_the_disks() {
    let problem = problem_of_sealed_region(&[]);
    assert!(problem.advice.contains("data disks are mounted"), "{problem:?}");
    assert!(problem.commands.is_empty(), "{problem:?}");
}

#[test]
fn reinstated_seal_fails_the_status() {
    let mut world = World::healthy();
    for node in world.nodes(US) {
        node.seals = Some(NodeSeals {
            root_key_id: Some("key".to_owned()),
            seals: vec![SealStatus {
                name: "old".to_owned(),
                root_key_id: "key".to_owned(),
                tested: true,
                self_contained: true,
                reinstated: Some("it had been removed".to_owned()),
                ..SealStatus::default()
            }],
            ..NodeSeals::default()
        });
    }

    let report = world.expect(&[(Kind::SealReinstated, Failing, US)]);
    assert!(report.problems[0].summary.contains("seal old"));
}
