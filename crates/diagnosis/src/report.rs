//! The output of the diagnosis. Its serialized form is the JSON of `kmsctl status`, so members may only be
//! added.

use serde::Serialize;
use std::collections::BTreeMap;

use crate::{Answer, HttpEndpoint, ProblemKind, StandIn, Step};

/// The state of all regions.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Report {
    /// The highest severity of any problem.
    pub severity: Severity,
    /// One entry for each region that a context or a peer names.
    pub regions: Vec<RegionSummary>,
    /// The problems, the most severe first.
    pub problems: Vec<Problem>,
    /// The steps back to health, which `kmsctl recover` takes.
    pub plan: Vec<Step>,
}

/// How urgently an operator has to act.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// There is no problem.
    Ok,
    /// Something needs attention, but not immediately.
    Warning,
    /// Requests fail, data is at risk, or the state of a region cannot be determined.
    Failing,
}

/// One problem and the next step towards resolving it.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Problem {
    /// The kind of problem.
    pub code: ProblemKind,
    /// [`Severity::Warning`] or [`Severity::Failing`].
    pub severity: Severity,
    /// The cluster of the region; `None` if no node has named it.
    pub cluster: Option<String>,
    /// The region that has the problem.
    pub region: String,
    /// What is wrong, in full sentences.
    pub summary: String,
    /// What callers experience.
    pub effect: String,
    /// What to do or to consider before running the commands. It can be empty if there are commands.
    pub advice: String,
    /// The phrase that introduces the commands, such as "To fail over, run:". Empty if there are none.
    pub commands_intro: String,
    /// Shell command lines to run in order. Empty if no command can help.
    pub commands: Vec<String>,
    /// The page of the manual that has the details.
    pub runbook: &'static str,
    /// See [`ProblemKind::metric`].
    pub metric: &'static str,
    /// See [`ProblemKind::alert`].
    pub alert: &'static str,
}

/// The state of one region. `None` means unknown: no node responded, or the region needs an upgrade.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct RegionSummary {
    /// The cluster that the region belongs to.
    pub cluster: Option<String>,
    /// The name of the region, or of its context if the region could not be identified.
    pub region: String,
    /// The contexts that lead to the region.
    pub contexts: Vec<String>,
    /// The highest severity of the region's problems.
    pub severity: Severity,
    /// Whether the observer could query the region.
    pub reachability: Reachability,
    /// Whether the region only votes.
    pub witness: bool,
    /// The consequences of losing a node, the region or its disks, and of a restart.
    pub answers: Vec<Answer>,
    /// The region that stands in for this one. `None` unless this one is down.
    pub stand_in: Option<StandIn>,
    /// Whether another site is counting down to an automatic failover from this one, which nothing blocks.
    #[serde(skip)]
    pub is_failover_scheduled: bool,
    /// The time since a load balancer last checked a node.
    pub balancer_check_age_s: Option<u64>,
    /// The endpoints for AWS clients in the region's contexts.
    pub http_endpoints: Vec<HttpEndpoint>,
    /// The number of nodes that responded.
    pub nodes_reachable: usize,
    /// The number of nodes that were queried.
    pub nodes_queried: usize,
    /// Whether a node is in contact with a majority.
    pub quorum: Option<bool>,
    /// The state of the fullest data disk.
    pub disk: Option<DiskState>,
    /// The state of the worst audit trail.
    pub audit: Option<AuditState>,
    /// Whether the region is barred from using its keys.
    pub fenced: Option<bool>,
    /// Whether the region is on either side of a split brain.
    pub split_brain: Option<bool>,
    /// The age of the oldest change that a peer has not acknowledged.
    pub replication_lag_ms: Option<u64>,
    /// The state of the scheduled backups.
    pub backup: Option<BackupState>,
    /// The age of the newest backup that any node sees.
    pub backup_age_s: Option<u64>,
    /// The recovery point: the age of the oldest change that the backup store lacks, or zero if it has all.
    pub backup_lag_ms: Option<u64>,
    /// The last log entry that a restore from the backup store would recover.
    pub backup_covered_index: Option<u64>,
    /// Whether new key material waits for the backup store.
    pub backup_required: Option<bool>,
    /// The time since a node last rehearsed a restore successfully.
    pub restore_proof_age_s: Option<u64>,
    /// The distinct providers of the root key's seals.
    pub seal_providers: Vec<String>,
    /// Whether every node that responded requires two-person approval.
    pub approvals: Option<bool>,
    /// The keys that the stand-ins could not serve as this region does, by reason.
    pub unprotected_keys: Option<BTreeMap<String, u64>>,
    /// The shortest time for which a node expects to keep an audit record.
    pub audit_retention_s: Option<u64>,
    /// Whether every node that reports its trail also archives it.
    pub audit_archived: Option<bool>,
    /// The time until the first listener certificate expires; negative if it has expired.
    pub certificate_expires_in_s: Option<i64>,
    /// How far the least accurate node's clock is ahead of the region's time; negative if it is behind.
    pub clock_offset_ms: Option<i64>,
    /// The distinct versions that the nodes run, each as `VERSION/NEWEST-FEATURE-LEVEL`.
    pub versions: Vec<String>,
    /// The distinct builds that the nodes run. Builds of one version can differ in their commit.
    pub builds: Vec<Build>,
}

/// A build of `kmsd`, and the nodes of a region that run it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Build {
    /// The version number.
    pub version: String,
    /// The commit, or `unknown` for a build outside Git. A node that needs an upgrade may report none.
    pub commit: Option<String>,
    /// The highest feature level that the build supports.
    pub newest_feature_level: u32,
    /// The ids of the nodes.
    pub nodes: Vec<u64>,
}

/// Whether the observer could query a region.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    /// At least one node responded.
    Reachable,
    /// No node responded.
    Unreachable,
    /// A node is running, but a certificate was rejected.
    Denied,
    /// No context of the region has usable operator credentials.
    NoCredentials,
    /// A peer names the region, but no context leads to it.
    NoContext,
}

/// The state of a data disk.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskState {
    /// There is enough free space.
    Ok,
    /// See [`ProblemKind::DiskLow`].
    Low,
    /// See [`ProblemKind::DiskFull`].
    Full,
}

/// The state of an audit trail.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditState {
    /// The trail can be written.
    Ok,
    /// See [`ProblemKind::AuditDiskLow`].
    Low,
    /// See [`ProblemKind::AuditDamaged`].
    Damaged,
    /// See [`ProblemKind::AuditFailing`].
    Failing,
}

/// The state of a region's scheduled backups.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupState {
    /// A recent backup exists.
    Ok,
    /// See [`ProblemKind::BackupOld`].
    Old,
    /// See [`ProblemKind::BackupMissing`].
    Missing,
    /// See [`ProblemKind::BackupNotConfigured`].
    NotConfigured,
}

impl Report {
    /// The problems of the region that `context` leads to, and those of its peers that affect it.
    pub fn problems_of_context(&self, context: &str) -> Vec<&Problem> {
        let mut regions = self.regions.iter();
        let Some(region) = regions.find(|region| region.contexts.iter().any(|name| name == context)) else {
            return Vec::new();
        };
        let is_relevant = |problem: &&Problem| {
            let affects_region = problem.cluster.is_some() && problem.code.affects_peers();
            problem.cluster == region.cluster && (problem.region == region.region || affects_region)
        };
        self.problems.iter().filter(is_relevant).collect()
    }
}

pub(crate) fn worst<'a>(problems: impl IntoIterator<Item = &'a Problem>) -> Severity {
    let severities = problems.into_iter().map(|problem| problem.severity);
    severities.max().unwrap_or(Severity::Ok)
}
