//! Regions whose nodes run different builds.

use serde_json::json;

use super::{EU, Kind, US, World};
use crate::{RegionSummary, Report, diagnose};

/// Diagnoses a cluster of one build in which `change` has replaced the build of one node.
fn diagnose_with_third_node(change: impl FnOnce(&mut super::RegionStatusResponse)) -> Report {
    let mut world = World::healthy();
    for node in world.nodes(US) {
        node.software_version = "2.0.0".to_owned();
        node.software_commit = "aaaaaaaaaaaa".to_owned();
        node.newest_feature_level = 99;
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
        "The nodes of us-east-1 run different versions: 2.0.0 (commit aaaaaaaaaaaa, feature level 99) on \
         nodes 1 and 2; 2.0.0 (commit bbbbbbbbbbbb, feature level 99) on node 3."
    );
    assert_eq!(summary(&report, US).versions, ["2.0.0/99"]);
}

#[test]
fn first_release_is_named_without_a_commit_at_level_1() {
    let report = diagnose_with_third_node(|node| {
        node.software_version = "0.1.0".to_owned();
        node.software_commit.clear();
        node.newest_feature_level = 0;
    });
    let text = &report.problems[0].summary;
    assert!(text.contains("node 3 runs 0.1.0"), "{text}");
    let region = serde_json::to_value(summary(&report, US)).unwrap();
    assert_eq!(region["Versions"], json!(["0.1.0/1", "2.0.0/99"]));
    let expected = json!([
        {"Version": "0.1.0", "Commit": null, "NewestFeatureLevel": 1, "Nodes": [3]},
        {"Version": "2.0.0", "Commit": "aaaaaaaaaaaa", "NewestFeatureLevel": 99, "Nodes": [1, 2]},
    ]);
    assert_eq!(region["Builds"], expected);
}
