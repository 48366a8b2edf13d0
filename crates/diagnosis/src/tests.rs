//! Scenarios on three regions of three nodes. `tests/tests/operating/status` produces each problem for real.

mod answers;
mod automatic;
mod availability;
mod backups;
mod combinations;
mod failover;
mod files;
mod identities;
mod keys;
mod kmip;
mod migration;
mod plans;
mod seals;
mod upgrades;
mod versions;

use kms_proto::admin::v1::{
    AuditTrailStatus, CertificateExpiry, Member, NodeHealth, PeerHealth, RegionStatusResponse,
};
use kms_proto::floor::OLDEST_SERVED_LEVEL;

use crate::ProblemKind as Kind;
use crate::Severity::{Failing, Warning};
use crate::{
    Action, ContextObservation, Decision, NodeError, NodeObservation, Observations, Problem, Reachability,
    Report, Severity, diagnose,
};

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";
const AP: &str = "ap-southeast-1";
const NOW_S: i64 = 1_800_000_000;
const DAY_S: i64 = 86_400;

fn certificate(left_s: i64) -> CertificateExpiry {
    let mut certificate = CertificateExpiry {
        listener: "client".to_owned(),
        expires_at: None,
        ca_expires_at: None,
        revoked: false,
    };
    certificate.expires_at.get_or_insert_default().seconds = NOW_S + left_s;
    certificate
}

fn healthy_node(region: &str, id: u64) -> RegionStatusResponse {
    let peer = |name: &str| PeerHealth {
        region: name.to_owned(),
        incarnation: "first".to_owned(),
        last_heard_ms: Some(300),
        clock_offset_ms: Some(20),
        council_member: true,
        lag_ms: Some(0),
        ..PeerHealth::default()
    };
    let member = |node_id| Member {
        node_id,
        voter: true,
        last_heard_ms: Some(50),
        ..Member::default()
    };
    RegionStatusResponse {
        cluster: "prod".to_owned(),
        region: region.to_owned(),
        incarnation: "first".to_owned(),
        node_id: id,
        leader_id: Some(1),
        feature_level: OLDEST_SERVED_LEVEL,
        newest_feature_level: OLDEST_SERVED_LEVEL + 1,
        members: (1..=3).map(member).collect(),
        audit_trail: Some(AuditTrailStatus::default()),
        health: Some(NodeHealth {
            has_quorum: true,
            backup_interval_s: Some(3_600),
            backup_age_s: Some(60),
            certificates: vec![certificate(60 * DAY_S)],
            council_resolution: 1,
            peers: [AP, EU, US]
                .into_iter()
                .filter(|name| *name != region)
                .map(peer)
                .collect(),
            ..NodeHealth::default()
        }),
        ..RegionStatusResponse::default()
    }
}

struct World(Observations);

impl World {
    fn healthy() -> Self {
        let context = |region: &str| {
            let node = |id| NodeObservation {
                endpoint: format!("https://{region}-{id}"),
                result: Ok(healthy_node(region, id)),
            };
            ContextObservation {
                name: region.to_owned(),
                endpoints: vec![format!("https://{region}-1")],
                nodes: (1..=3).map(node).collect(),
                ..ContextObservation::default()
            }
        };
        Self(Observations {
            now_s: NOW_S,
            contexts: [US, EU, AP].map(context).into(),
            ..Observations::default()
        })
    }

    fn context(&mut self, name: &str) -> &mut ContextObservation {
        self.0
            .contexts
            .iter_mut()
            .find(|context| context.name == name)
            .unwrap()
    }

    fn nodes(&mut self, region: &str) -> impl Iterator<Item = &mut RegionStatusResponse> {
        self.context(region)
            .nodes
            .iter_mut()
            .filter_map(|node| node.result.as_mut().ok())
    }

    fn health(&mut self, region: &str, change: impl Fn(&mut NodeHealth)) {
        self.nodes(region)
            .filter_map(|node| node.health.as_mut())
            .for_each(change);
    }

    fn view(&mut self, from: &str, to: &str, change: impl Fn(&mut PeerHealth)) {
        self.health(from, |health| {
            health
                .peers
                .iter_mut()
                .filter(|peer| peer.region == to)
                .for_each(&change);
        });
    }

    fn silence(&mut self, from: &str, to: &str, for_ms: u64) {
        self.view(from, to, |peer| {
            peer.last_heard_ms = Some(for_ms);
            peer.problem = Some("connection refused".to_owned());
            (peer.primary_keys, peer.home_accounts) = (Some(5), Some(1));
        });
    }

    fn fail_nodes(&mut self, region: &str, error: &NodeError) {
        for node in &mut self.context(region).nodes {
            node.result = Err(error.clone());
        }
    }

    fn disconnect(&mut self, region: &str) {
        self.fail_nodes(region, &NodeError::Unreachable("connection refused".to_owned()));
    }

    fn kill(&mut self, region: &str) {
        self.disconnect(region);
        for from in [US, EU, AP] {
            self.silence(from, region, 250_000);
        }
    }

    fn break_glass(&mut self, region: &str, resolution: u64) {
        self.health(region, |health| {
            health.break_glass = true;
            (health.council_resolution, health.loss_resolution) = (resolution, resolution);
            health.peers.iter_mut().for_each(|peer| peer.lost = true);
        });
    }

    fn restore(&mut self, region: &str, cause: &str) {
        self.health(region, |health| health.fence_cause = Some(cause.to_owned()));
        for node in self.nodes(region) {
            node.incarnation = "second".to_owned();
            node.fenced_reason = Some("it waits".to_owned());
        }
    }

    /// Checks the exact list of problems, and that each states an effect and a next step.
    #[track_caller]
    fn expect(&self, expected: &[(Kind, Severity, &str)]) -> Report {
        let report = diagnose(&self.0);
        let problems = report.problems.iter();
        let found: Vec<_> = problems
            .map(|problem| (problem.code, problem.severity, &*problem.region))
            .collect();
        assert_eq!(found, expected, "{:#?}", report.problems);
        for problem in &report.problems {
            let has_next_step = !problem.advice.is_empty() || !problem.commands.is_empty();
            assert!(!problem.effect.is_empty() && has_next_step, "{problem:#?}");
        }
        report
    }
}

fn suggests_failover(problem: &Problem) -> bool {
    problem
        .commands
        .iter()
        .any(|command| command.contains(" recover"))
}

#[test]
fn healthy_cluster_has_no_problems() {
    let report = World::healthy().expect(&[]);
    assert_eq!((report.severity, report.regions.len()), (Severity::Ok, 3));
}

#[test]
fn credential_errors_are_not_reported_as_outages() {
    let mut world = World::healthy();
    world.fail_nodes(US, &NodeError::Denied("bad certificate".to_owned()));
    world.context(EU).nodes.clear();
    world.context(EU).credentials_error = Some("no admin_key".to_owned());
    let report = world.expect(&[
        (Kind::AccessDenied, Failing, US),
        (Kind::AccessDenied, Warning, EU),
    ]);
    assert_eq!(report.regions[0].reachability, Reachability::Denied);
    assert_eq!(report.regions[1].reachability, Reachability::NoCredentials);

    world.0.contexts.retain(|context| context.name == EU);
    world.expect(&[(Kind::AccessDenied, Failing, EU)]);
}

#[test]
fn contexts_of_one_region_are_merged() {
    let mut world = World::healthy();
    let mut second_operator = world.context(US).clone();
    second_operator.name = "alice".to_owned();
    let application = ContextObservation {
        name: "payroll".to_owned(),
        endpoints: second_operator.endpoints.clone(),
        credentials_error: Some("no admin_key".to_owned()),
        ..ContextObservation::default()
    };
    world.0.contexts.splice(..0, [second_operator, application]);
    let report = world.expect(&[]);
    assert_eq!((report.regions.len(), report.regions[0].nodes_queried), (3, 3));

    world.kill(US);
    world.disconnect("alice");
    assert_eq!(
        world
            .expect(&[(Kind::RegionUnreachable, Failing, US)])
            .regions
            .len(),
        3
    );
}

#[test]
fn region_of_another_cluster_is_not_merged() {
    let mut world = World::healthy();
    let mut staging = world.context(US).clone();
    staging.name = "staging-us-east-1".to_owned();
    staging.endpoints = vec!["https://staging".to_owned()];
    world.0.contexts.push(staging);
    for node in world.nodes("staging-us-east-1") {
        node.cluster = "staging".to_owned();
        node.health.as_mut().unwrap().peers.clear();
    }
    assert_eq!(world.expect(&[]).regions.len(), 4);
    world.disconnect("staging-us-east-1");
    let report = world.expect(&[(Kind::RegionUnreachable, Failing, "staging-us-east-1")]);
    assert!(report.problems_of_context(US).is_empty());
}

#[test]
fn empty_region_that_peers_know_points_to_restore() {
    let mut world = World::healthy();
    world.nodes(US).for_each(|node| node.incarnation.clear());
    world.silence(EU, US, 60_000);
    world.silence(AP, US, 60_000);
    let report = world.expect(&[(Kind::NotBootstrapped, Failing, US)]);
    assert_eq!(report.problems[0].runbook, "docs/runbooks/recover.md");
}

#[test]
fn split_brain_is_found_across_a_partition() {
    let mut world = World::healthy();
    world.break_glass(EU, 2);
    for other in [US, AP] {
        world.silence(EU, other, 60_000);
        world.silence(other, EU, 60_000);
    }
    let report = world.expect(&[(Kind::SplitBrain, Failing, US), (Kind::SplitBrain, Failing, AP)]);
    assert_eq!(
        report.problems[0].commands,
        ["kmsctl -c us-east-1 disaster settle --keep eu-west-1"]
    );
    assert!(
        report
            .regions
            .iter()
            .all(|region| region.split_brain == Some(true))
    );
}

#[test]
fn split_brain_of_equal_sides_needs_another_break_glass() {
    let mut world = World::healthy();
    world.kill(AP);
    world.break_glass(EU, 2);
    world.break_glass(US, 2);
    let report = world.expect(&[(Kind::SplitBrain, Failing, EU), (Kind::FailedOver, Warning, AP)]);
    assert_eq!(
        report.problems[0].commands,
        [
            "kmsctl -c us-east-1 disaster promote --lost eu-west-1 --although-it-answers --break-glass",
            "kmsctl -c eu-west-1 disaster settle --keep us-east-1",
        ]
    );
}

#[test]
fn outdated_split_brain_flag_is_ignored_after_settling() {
    let mut world = World::healthy();
    world.kill(AP);
    world.break_glass(EU, 2);
    world.view(EU, US, |peer| peer.split_brain = true);
    world.health(US, |health| {
        (health.council_resolution, health.loss_resolution) = (2, 2)
    });
    world.expect(&[(Kind::FailedOver, Warning, US), (Kind::FailedOver, Warning, AP)]);
}

#[test]
fn restored_region_gets_the_remaining_readmission_steps() {
    let mut world = World::healthy();
    world.restore(US, "NOT_READMITTED");
    world.silence(EU, US, 500);
    world.view(AP, US, |peer| peer.incarnation = "second".to_owned());
    let report = world.expect(&[(Kind::Fenced, Failing, US)]);
    assert!(report.problems[0].commands[0].ends_with(" recover"));
    assert_eq!(report.plan[0].action, Action::Pair { with: EU.to_owned() });
    assert!(matches!(report.plan[1].action, Action::Readmit { .. }));
    assert_eq!(report.plan[1].decision, None);

    let needs_break_glass = |world: &World| {
        let mut steps = diagnose(&world.0).plan.into_iter();
        steps
            .find(|step| step.decision == Some(Decision::BreakGlass))
            .unwrap()
            .action
    };
    world.restore(AP, "NOT_READMITTED");
    world.view(EU, AP, |peer| peer.awaits_readmission = true);
    assert!(matches!(needs_break_glass(&world), Action::Readmit { .. }));
    world.restore(EU, "NOT_READMITTED");
    for (from, to) in [(US, EU), (US, AP), (EU, AP), (AP, EU)] {
        world.silence(from, to, 500);
    }
    assert!(matches!(needs_break_glass(&world), Action::Refound { .. }));
}

#[test]
fn recreated_region_is_admitted_rather_than_readmitted() {
    let mut world = World::healthy();
    world.restore(US, "NOT_ADMITTED");

    let report = world.expect(&[(Kind::Fenced, Failing, US)]);
    assert!(report.problems[0].advice.contains("kmsctl council admit"));
}

#[test]
fn only_a_restored_region_offers_revocations_of_identities() {
    for (cause, is_offered) in [
        ("NOT_READMITTED", true),
        ("ROLLED_BACK", false),
        ("DISMISSED", false),
    ] {
        let mut world = World::healthy();
        world.restore(US, cause);

        let text = format!("{:?}", diagnose(&world.0).problems);
        assert_eq!(text.contains("delete access keys"), is_offered, "{text}");
    }
}

#[test]
fn rolled_back_region_is_never_told_to_unfence() {
    let mut world = World::healthy();
    world.restore(US, "ROLLED_BACK");
    let report = world.expect(&[(Kind::Fenced, Failing, US)]);
    assert!(matches!(report.plan[0].action, Action::Restore { .. }));
    assert!(report.plan.iter().all(|step| step.action != Action::Unfence));
}

#[test]
fn dismissed_region_is_told_why_it_is_fenced() {
    let mut world = World::healthy();
    world.restore(US, "DISMISSED");

    let report = world.expect(&[(Kind::Fenced, Failing, US)]);
    assert!(
        report.problems[0]
            .summary
            .contains("dismissed it while it was lost")
    );
    assert!(report.problems[0].commands.is_empty());
}

#[test]
fn full_disks_fail_only_without_a_writable_majority() {
    for (full, severity) in [(1, Warning), (2, Failing)] {
        let mut world = World::healthy();
        for node in world.nodes(US).take(full) {
            node.health.as_mut().unwrap().disk_full = true;
        }
        world.expect(&[(Kind::DiskFull, severity, US)]);
    }
}

#[test]
fn member_that_no_context_lists_is_reported_down() {
    let mut world = World::healthy();
    world.context(US).nodes.truncate(1);
    world.expect(&[]);
    world
        .nodes(US)
        .for_each(|node| node.members[2].last_heard_ms = Some(60_000));
    let report = world.expect(&[(Kind::NodeDown, Warning, US)]);
    assert_eq!(
        report.problems[0].summary,
        "The leader of us-east-1 cannot reach node 3."
    );
}

#[test]
fn certificate_warns_before_expiry_and_fails_after() {
    for (left_s, severity) in [(29 * DAY_S, Warning), (13 * DAY_S, Warning), (-1, Failing)] {
        let mut world = World::healthy();
        world.health(US, |health| health.certificates.push(certificate(left_s)));
        world.expect(&[(Kind::CertificateExpiry, severity, US)]);
    }
}

#[test]
fn expiring_ca_is_named() {
    let mut world = World::healthy();
    world.health(US, |health| {
        health.certificates[0].ca_expires_at = certificate(3 * DAY_S).expires_at
    });
    let report = world.expect(&[(Kind::CertificateExpiry, Warning, US)]);
    assert_eq!(
        report.problems[0].summary,
        "The client CA of us-east-1 expires in 3 days."
    );
}

#[test]
fn operator_is_reported_once_until_any_node_sees_a_renewal() {
    let bob = |days: i64| kms_proto::admin::v1::PersonalCertificate {
        uri: "spiffe://prod/operator/bob".to_owned(),
        expires_at: certificate(days * DAY_S).expires_at,
    };
    let mut world = World::healthy();
    world.health(EU, |health| health.personal_certificates.push(bob(3)));
    let report = world.expect(&[(Kind::CertificateExpiry, Warning, US)]);
    assert!(report.problems[0].summary.contains("operator/bob expires"));
    world.health(AP, |health| health.personal_certificates.push(bob(300)));
    world.expect(&[]);
}

#[test]
fn clock_skew_blames_the_region_that_differs_from_most() {
    let mut world = World::healthy();
    for other in [US, EU] {
        world.view(other, AP, |peer| peer.clock_offset_ms = Some(600_000));
        world.view(AP, other, |peer| peer.clock_offset_ms = Some(-600_000));
    }
    let report = world.expect(&[(Kind::RegionClockSkew, Warning, AP)]);
    assert!(
        report.problems[0]
            .summary
            .contains("10 minutes ahead of us-east-1")
    );
}

#[test]
fn region_outside_an_existing_council_should_be_admitted() {
    let mut world = World::healthy();
    world.health(AP, |health| health.council_resolution = 0);
    let report = world.expect(&[(Kind::NoCouncil, Warning, AP)]);
    assert!(report.problems[0].advice.contains("kmsctl setup apply"));
    assert_eq!(
        report.problems[0].commands,
        ["kmsctl -c us-east-1 council admit ap-southeast-1"]
    );
}
