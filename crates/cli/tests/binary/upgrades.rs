//! Nodes, regions and peers that are too old for this kmsctl, and nodes that are newer.

use std::process::Output;
use std::sync::Arc;

use kms_proto::admin::v1::{Member, NodeHealth, NodeSeals, PeerHealth, RegionStatusResponse, SealStatus};
use kms_proto::floor::{OLDEST_SERVED_LEVEL as FLOOR, upgrade_step};
use tonic::Code;

use crate::nodes::{Behaviour, Node, Regions};
use crate::runs::{code, one_node, stderr, stdout};

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";

/// A region of three mock nodes that work.
struct Region {
    regions: Regions,
    nodes: Vec<Arc<Node>>,
}

impl Region {
    /// Starts a region at `level`. Each node supports the levels up to its entry in `newest_levels`.
    fn new(level: u32, newest_levels: [u32; 3]) -> Self {
        let mut regions = Regions::new();
        let mut nodes = Vec::new();
        let mut urls = Vec::new();
        for (node_id, newest_feature_level) in (1..).zip(newest_levels) {
            let (node, url) = regions.node(US, Behaviour::Serve);
            *node.status.lock().unwrap() = RegionStatusResponse {
                node_id,
                feature_level: level,
                newest_feature_level,
                ..working_node()
            };
            nodes.push(node);
            urls.push(url);
        }

        regions.context(US, "client", &Vec::from_iter(urls.iter().map(String::as_str)));
        Self { regions, nodes }
    }

    fn change(&self, change: impl Fn(&mut RegionStatusResponse)) {
        for node in &self.nodes {
            change(&mut node.status.lock().unwrap());
        }
    }

    /// Pairs the region with one that responds at `level`.
    fn set_peer(&self, level: Option<u32>, lost: bool) {
        self.change(|status| {
            status.health.as_mut().unwrap().peers = vec![PeerHealth {
                region: EU.to_owned(),
                last_heard_ms: Some(300),
                feature_level: level,
                lost,
                ..PeerHealth::default()
            }];
        });
    }

    fn run(&self, line: &str) -> Output {
        self.regions.kmsctl(&Vec::from_iter(line.split(' ')), b"")
    }

    #[track_caller]
    fn expect(&self, line: &str, status: i32, text: &str) {
        let output = self.run(line);
        let printed = stdout(&output) + &stderr(&output);
        let unwrapped = Vec::from_iter(printed.split_whitespace()).join(" ");
        assert!(
            code(&output) == status && unwrapped.contains(text),
            "{line}: {output:?}"
        );
    }
}

fn working_node() -> RegionStatusResponse {
    let member = |node_id| Member {
        node_id,
        voter: true,
        last_heard_ms: Some(50),
        ..Member::default()
    };
    RegionStatusResponse {
        cluster: "prod".to_owned(),
        region: US.to_owned(),
        incarnation: "first".to_owned(),
        leader_id: Some(1),
        members: (1..=3).map(member).collect(),
        software_version: "0.0.9".to_owned(),
        health: Some(NodeHealth {
            has_quorum: true,
            council_resolution: 1,
            ..NodeHealth::default()
        }),
        seals: Some(NodeSeals {
            root_key_id: Some("root".to_owned()),
            seals: vec![SealStatus {
                root_key_id: "root".to_owned(),
                provider: "file".to_owned(),
                automatic: true,
                tested: true,
                ..SealStatus::default()
            }],
            ..NodeSeals::default()
        }),
        ..RegionStatusResponse::default()
    }
}

#[test]
fn status_and_check_restart_give_the_step_for_an_old_region() {
    for (newest_levels, step) in [
        ([0; 3], upgrade_step(US).as_str()),
        ([FLOOR - 1; 3], &upgrade_step(US)),
        (
            [FLOOR; 3],
            "Run `kmsctl -c us-east-1 region raise-feature-level`.",
        ),
        ([FLOOR + 1, FLOOR - 1, FLOOR - 1], "roll back node 1"),
    ] {
        let region = Region::new(FLOOR - 1, newest_levels);
        region.expect("status", 10, "FAILING us-east-1: upgrade_required");
        region.expect("status", 10, step);
        region.expect("region check-restart 2 --allow-outage --allow-sealed", 5, step);
    }
}

#[test]
fn status_and_check_restart_give_the_step_for_an_old_peer() {
    let region = Region::new(FLOOR, [FLOOR + 1; 3]);
    region.set_peer(Some(FLOOR - 1), false);
    region.expect("status", 10, &upgrade_step(EU));
    region.expect("region check-restart 1", 5, &upgrade_step(EU));

    region.set_peer(Some(FLOOR - 1), true);
    region.expect("region check-restart 1", 0, "can be restarted");

    region.set_peer(Some(FLOOR), false);
    region.expect("region check-restart 1", 0, "can be restarted");
}

#[test]
fn node_that_was_left_behind_is_restarted_first() {
    let region = Region::new(FLOOR, [FLOOR + 1, FLOOR + 1, FLOOR - 1]);

    region.expect(
        "region check-restart 1 --wait 1ms",
        6,
        "node 3: its release is too old",
    );
    region.expect("region check-restart 3", 0, "can be restarted");
}

#[test]
fn previous_release_can_be_inspected_and_raised_at_any_level() {
    let region = Region::new(1, [FLOOR; 3]);

    region.expect("region status", 0, "upgrade_required");
    region.expect(
        "region raise-feature-level --yes",
        0,
        "the region has feature level",
    );
}

#[test]
fn request_that_an_old_node_would_misread_is_not_sent() {
    for line in [
        "audit search --denied",
        "audit search --on alias/payroll",
        "audit tail",
        "access-keys create 111122223333 app --existing-user --secret-out -",
        "disaster give-back eu-west-1 --yes",
        "kmip recover 1 --activate",
        "migrate status",
        "region pair --with us-east-1 --pinned-only --yes",
    ] {
        let region = Region::new(FLOOR - 1, [FLOOR - 1; 3]);
        region.expect(line, 7, &upgrade_step(US));

        let calls = region.nodes.iter().flat_map(|node| node.calls());
        let mut operations = calls.map(|(operation, ..)| operation);
        assert!(
            operations.all(|operation| ["region_status", "get_region_identity"].contains(&operation)),
            "{line}"
        );
    }
}

#[test]
fn sealed_node_neither_hides_nor_causes_a_refusal() {
    for (level, status) in [(FLOOR - 1, 7), (FLOOR, 0)] {
        let region = Region::new(level, [FLOOR; 3]);
        *region.nodes[0].status.lock().unwrap() = RegionStatusResponse {
            region: US.to_owned(),
            node_id: 1,
            newest_feature_level: FLOOR,
            ..RegionStatusResponse::default()
        };

        region.expect("audit search --denied", status, "");
    }
}

#[test]
fn unimplemented_call_fails_with_the_upgrade_step() {
    let (regions, _node) = one_node(Behaviour::Fail(Code::Unimplemented, ""));
    for command in [["keys", "list"], ["disaster", "review"], ["blocks", "list"]] {
        let output = regions.kmsctl(&command, b"");
        assert_eq!(code(&output), 7);
        assert!(stderr(&output).contains(&upgrade_step(US)), "{output:?}");
    }

    // An operation that a key does not support has the same gRPC code.
    let (regions, _node) = one_node(Behaviour::Fail(
        Code::Unimplemented,
        "UnsupportedOperationException",
    ));
    assert!(!stderr(&regions.kmsctl(&["keys", "list"], b"")).contains("upgrade"));
}

#[test]
fn status_asks_for_a_kmsctl_of_the_nodes_release() {
    let region = Region::new(FLOOR, [FLOOR + 2; 3]);
    region.change(|status| status.software_version = "99.0.0".to_owned());
    region.expect("status", 0, "Upgrade kmsctl");

    region.change(|status| status.software_version = env!("CARGO_PKG_VERSION").to_owned());
    assert!(!stdout(&region.run("status")).contains("upgrade_required"));
}
