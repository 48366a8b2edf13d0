use std::collections::BTreeMap;

use kms_proto::admin::v1::{
    ContinuousBackup, Member, NodeConfiguration, NodeHealth, NodeSeals, RegionStatusResponse, SealStatus,
};
use kms_setup::expected::{Expected, ExpectedNode, ExpectedRegion, ExpectedSeal};

use super::{Action, Call, Manual, Observed, compare};

fn digests() -> BTreeMap<String, String> {
    BTreeMap::from(["cluster", "backup", "seal"].map(|name| (name.to_owned(), "old".to_owned())))
}

fn node(id: u64, machine: u64) -> ExpectedNode {
    ExpectedNode {
        id,
        host: format!("host-{machine}"),
        raft_address: format!("host-{machine}:7103"),
        digests: Some(digests()),
    }
}

fn member(node_id: u64, voter: bool) -> Member {
    Member {
        node_id,
        raft_address: format!("host-{node_id}:7103"),
        voter,
        ..Member::default()
    }
}

/// A region whose only responding node initially matches the topology.
struct Case {
    region: ExpectedRegion,
    status: RegionStatusResponse,
    health: NodeHealth,
    files: NodeConfiguration,
}

impl Case {
    fn new() -> Self {
        Self {
            region: ExpectedRegion {
                nodes: vec![node(1, 1)],
                ..ExpectedRegion::default()
            },
            status: RegionStatusResponse {
                node_id: 1,
                incarnation: "first".to_owned(),
                members: vec![member(1, true)],
                ..RegionStatusResponse::default()
            },
            health: NodeHealth::default(),
            files: NodeConfiguration {
                revision: Some(0),
                loaded: digests(),
                on_disk: digests(),
                ..NodeConfiguration::default()
            },
        }
    }

    fn actions(&self) -> Vec<Action> {
        let mut status = self.status.clone();
        status.health = Some(NodeHealth {
            configuration: Some(self.files.clone()),
            ..self.health.clone()
        });
        let expected = Expected {
            regions: vec![self.region.clone()],
            ..Expected::default()
        };
        let observed = Observed {
            nodes: vec![&status],
            ..Observed::default()
        };
        compare(&expected, &observed)
            .into_iter()
            .map(|found| found.action)
            .collect()
    }
}

#[test]
fn changed_section_is_installed_and_then_loaded() {
    for (section, after_install) in [
        ("any_future_section", vec![Action::Restart]),
        ("seal", vec![]),
        ("data_dir", vec![Action::Manual(Manual::Other)]),
        ("mode", vec![Action::Manual(Manual::Other)]),
    ] {
        let mut case = Case::new();
        let mut new = digests();
        new.insert(section.to_owned(), "new".to_owned());
        case.region.nodes[0].digests = Some(new.clone());
        assert_eq!(case.actions(), [Action::Install]);

        case.files.on_disk = new.clone();
        assert_eq!(case.actions(), after_install, "{section}");

        case.files.loaded = new;
        assert!(case.actions().is_empty());
    }
}

#[test]
fn harmful_restart_is_left_to_an_operator() {
    let mut case = Case::new();
    case.files.on_disk.remove("backup");
    case.region.nodes[0].digests = Some(case.files.on_disk.clone());
    assert_eq!(case.actions(), [Action::Restart]);

    case.files.problem = Some("a key is missing".to_owned());
    assert_eq!(case.actions(), [Action::Manual(Manual::Other)]);

    case.files.problem = None;
    case.health.continuous_backup = Some(ContinuousBackup {
        required: true,
        ..ContinuousBackup::default()
    });
    assert_eq!(case.actions(), [Action::Manual(Manual::Other)]);
}

#[test]
fn older_files_are_never_to_be_installed() {
    let mut case = Case::new();
    case.files.on_disk.remove("backup");
    case.files.revision = Some(1);
    assert_eq!(case.actions(), [Action::Manual(Manual::UpdateTopology)]);
}

#[test]
fn balancer_counts_only_while_it_checks_the_region() {
    let mut case = Case::new();
    case.region.has_balancer = true;
    for (age_ms, differences) in [(None, 1), (Some(500), 0), (Some(30_000), 1), (Some(60_000), 1)] {
        case.health.balancer_check_age_ms = age_ms;
        assert_eq!(case.actions().len(), differences, "{age_ms:?}");
    }
}

#[test]
fn removal_of_a_seal_is_advised_only_after_the_new_one_has_opened() {
    let mut case = Case::new();
    case.region.former_seals = vec!["file".to_owned()];
    case.region.seals = vec![ExpectedSeal {
        name: "hsm".to_owned(),
        ..ExpectedSeal::default()
    }];
    let seal = |name: &str, tested: bool| SealStatus {
        name: name.to_owned(),
        tested,
        ..SealStatus::default()
    };

    for (second, actions) in [
        (seal("other", true), vec![Action::Apply(Call::AddSeal)]),
        (seal("hsm", false), vec![]),
        (seal("hsm", true), vec![Action::Manual(Manual::Other)]),
    ] {
        case.status.seals = Some(NodeSeals {
            root_key_id: Some(String::new()),
            seals: vec![seal("file", true), second],
            ..NodeSeals::default()
        });
        assert_eq!(case.actions(), actions);
    }

    // A silent node may have only the former seal.
    case.region.nodes.push(node(2, 2));
    case.status.members.push(member(2, true));
    assert!(case.actions().is_empty());
}

#[test]
fn only_a_displaced_member_leaves_before_the_additions() {
    // An interrupted run has left node 4 as a learner. Node 5 runs on the machine of node 3.
    let mut case = Case::new();
    case.status.members = vec![
        member(1, true),
        member(2, true),
        member(3, true),
        member(4, false),
    ];
    case.region.nodes = vec![node(1, 9), node(4, 4), node(5, 3)];

    let describe = |action: Action| match action {
        Action::Apply(Call::Membership(change)) => change.to_string(),
        other => format!("{other:?}"),
    };
    assert_eq!(
        case.actions().into_iter().map(describe).collect::<Vec<_>>(),
        [
            "move node 1 to host-9:7103",
            "remove node 3 permanently",
            "add node 4 at host-4:7103",
            "add node 5 at host-3:7103",
            "remove node 2 permanently"
        ]
    );
}
