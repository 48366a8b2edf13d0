//! Regions whose nodes run different builds.

use serde_json::json;

use super::{EU, Kind, US, World};
use crate::{RegionSummary, Report, diagnose};

/// Diagnoses a cluster of one build in which `change` has replaced the build of one node.
fn diagnose_with_third_node(change: impl FnOnce(&mut super::RegionStatusResponse)) -> Report {
    let mut world = World::healthy();
    for node in world.nodes(US) {
        node.software_version = "0.4.0".to_owned();
        node.software_commit = "aaaaaaaaaaaa".to_owned();
        node.newest_feature_level = 12;
    }
    change(world.nodes(US).last().unwrap());
    diagnose(&world.0)
}

fn summary<'a>(report: &'a Report, name: &str) -> &'a RegionSummary {
    report
        .regions
        .iter()
        .find(|region| region.region == name)
        .unwrap()
}

#[test]
fn regions_that_each_run_one_build_have_no_problem() {
    let report = diagnose_with_third_node(|_| ());
    assert!(report.problems.is_empty(), "{:?}", report.problems);
    assert_ne!(summary(&report, US).builds, summary(&report, EU).builds);
}

#[test]
fn builds_that_differ_only_in_their_commit_are_mixed() {
    let report = diagnose_with_third_node(|node| node.software_commit = "bbbbbbbbbbbb".to_owned());
    assert_eq!(report.problems.len(), 1);
    assert_eq!(report.problems[0].code, Kind::VersionSkew);
    assert_eq!(
        report.problems[0].summary,
        "The nodes of us-east-1 run different versions: 0.4.0 (commit aaaaaaaaaaaa, feature level 12) on \
         nodes 1 and 2; 0.4.0 (commit bbbbbbbbbbbb, feature level 12) on node 3."
    );
    assert_eq!(summary(&report, US).versions, ["0.4.0/12"]);
}

#[test]
fn first_release_is_named_without_a_commit_at_level_1() {
    let report = diagnose_with_third_node(|node| {
        node.software_version = "0.1.0".to_owned();
        node.software_commit.clear();
        node.newest_feature_level = 0;
    });
    let text = &report.problems[0].summary;
    assert!(text.contains(": 0.1.0 (feature level 1) on node 3; "), "{text}");
    let region = serde_json::to_value(summary(&report, US)).unwrap();
    assert_eq!(region["Versions"], json!(["0.1.0/1", "0.4.0/12"]));
    let expected = json!([
        {"Version": "0.1.0", "Commit": null, "NewestFeatureLevel": 1, "Nodes": [3]},
        {"Version": "0.4.0", "Commit": "aaaaaaaaaaaa", "NewestFeatureLevel": 12, "Nodes": [1, 2]},
    ]);
    assert_eq!(region["Builds"], expected);
}

#[test]
fn site_that_cannot_keep_revocations_is_named_beside_an_upgraded_one() {
    let mut world = World::healthy();
    for region in [US, EU, super::AP] {
        for node in world.nodes(region) {
            node.feature_level = if region == US { 13 } else { 14 };
            node.newest_feature_level = node.feature_level;
        }
    }

    world.expect(&[(Kind::VersionSkew, crate::Severity::Warning, US)]);
}

#[test]
fn status_advises_an_upgrade_after_a_restore_by_an_older_release() {
    for (level, has_advice) in [(13, true), (14, false)] {
        let mut world = World::healthy();
        world.restore(US, "CATCHING_UP");
        for region in [US, EU, super::AP] {
            for node in world.nodes(region) {
                node.feature_level = if region == US { level } else { 14 };
            }
        }

        let text = format!("{:?}", diagnose(&world.0).problems);
        assert_eq!(
            text.contains("cannot receive revoked grants"),
            has_advice,
            "{text}"
        );
    }
}
