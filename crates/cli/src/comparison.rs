//! The comparison of a topology with the running installation. It performs no IO.
//!
//! `setup apply --dry-run` prints its result, `setup apply` makes its calls and prints the rest, and `status`
//! reports it as `topology_differs`.

mod balancers;
mod files;
mod members;
mod seals;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use kms_proto::EVERY_ACCOUNT;
use kms_proto::admin::v1::{NodeHealth, RegionStatusResponse};
use kms_setup::expected::{Expected, ExpectedNode, ExpectedRegion};
use kms_setup::record::RegionRecord;

use crate::node_status::is_sealed;

pub(crate) use self::members::Change;

/// What was found. `status` knows only `nodes`, which may be incomplete.
#[derive(Default)]
pub(crate) struct Observed<'a> {
    /// The responses of the installation's nodes.
    pub(crate) nodes: Vec<&'a RegionStatusResponse>,
    /// What earlier runs of apply have recorded, by region.
    pub(crate) records: BTreeMap<&'a str, &'a RegionRecord>,
}

/// One way in which the installation differs from the topology.
#[derive(Debug)]
pub(crate) struct Difference {
    pub(crate) action: Action,
    pub(crate) region: Option<String>,
    /// The id and the host of the node that needs the action.
    pub(crate) node: Option<(u64, String)>,
    pub(crate) message: String,
    /// Whether `status` reports the same fact under another code.
    pub(crate) has_own_problem: bool,
}

/// What ends a difference.
#[derive(Debug, PartialEq)]
pub(crate) enum Action {
    /// Apply makes a call.
    Apply(Call),
    /// `kmsctl setup` has to run again.
    Generate,
    /// A node needs the files of its folder.
    Install,
    /// A node has files that would start it, but runs with other settings.
    Restart,
    /// A load balancer has to start.
    Balancer,
    /// The load balancers for this region's callers need their current file.
    ReloadBalancer(String),
    /// An operator has to follow the message.
    Manual(Manual),
}

/// The changes that apply can make.
#[derive(Debug, PartialEq)]
pub(crate) enum Call {
    Bootstrap,
    Membership(Change),
    AdoptBackupStore,
    RequireBackup(bool),
    Pair,
    JoinCouncil,
    CreateAccount,
    Protect(String),
    AddSeal,
}

/// The manual steps that apply has to tell apart.
#[derive(Debug, PartialEq)]
pub(crate) enum Manual {
    /// The comparison used an older topology than a node has.
    UpdateTopology,
    EnableApprovals,
    /// Backups cannot be required before every node has a store.
    ConfigureBackups,
    AddSeal,
    /// This automatic seal may have been removed on purpose.
    ConfirmSeal(String),
    Other,
}

impl Action {
    /// The value of the JSON member `Action`.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Apply(_) => "Apply",
            Self::Generate => "Generate",
            Self::Install => "Install",
            Self::Restart => "Restart",
            Self::Balancer | Self::ReloadBalancer(_) => "Balancer",
            Self::Manual(_) => "Manual",
        }
    }
}

impl Difference {
    pub(crate) const fn new(action: Action, message: String) -> Self {
        Self {
            action,
            region: None,
            node: None,
            message,
            has_own_problem: false,
        }
    }

    pub(crate) const fn call(call: Call, message: String) -> Self {
        Self::new(Action::Apply(call), message)
    }

    pub(crate) const fn manual(message: String) -> Self {
        Self::new(Action::Manual(Manual::Other), message)
    }

    /// Whether the comparison used an older topology than a node has.
    pub(crate) fn shows_outdated_topology(&self) -> bool {
        self.action == Action::Manual(Manual::UpdateTopology)
    }

    pub(crate) fn in_region(mut self, name: &str) -> Self {
        self.region = Some(name.to_owned());
        self
    }

    fn on(mut self, node: &ExpectedNode) -> Self {
        self.node = Some((node.id, node.host.clone()));
        self
    }

    fn with_own_problem_if(mut self, has_own_problem: bool) -> Self {
        self.has_own_problem = has_own_problem;
        self
    }
}

/// A region of the topology in which at least one unsealed node has responded.
struct Region<'a> {
    expected: &'a ExpectedRegion,
    /// The topology's nodes that have responded.
    nodes: Vec<(&'a ExpectedNode, &'a RegionStatusResponse)>,
    /// The most up-to-date response.
    newest: &'a RegionStatusResponse,
    record: Option<&'a RegionRecord>,
}

impl<'a> Region<'a> {
    fn find(expected: &'a ExpectedRegion, observed: &Observed<'a>) -> Option<Self> {
        let mut responses = observed.nodes.clone();
        responses.retain(|status| status.region == expected.name && !is_sealed(status));

        let mut nodes = Vec::new();
        for node in &expected.nodes {
            if let Some(status) = responses.iter().find(|status| status.node_id == node.id) {
                nodes.push((node, *status));
            }
        }

        Some(Self {
            expected,
            nodes,
            newest: responses.into_iter().max_by_key(|status| status.applied_index)?,
            record: observed.records.get(expected.name.as_str()).copied(),
        })
    }

    fn is_bootstrapped(&self) -> bool {
        !self.newest.incarnation.is_empty()
    }

    fn node_health(&self) -> impl Iterator<Item = &NodeHealth> {
        self.nodes.iter().filter_map(|(_, status)| status.health.as_ref())
    }

    fn requires_backups(&self) -> bool {
        requires_backups(self.newest)
    }
}

/// Whether new keys wait for the backup store, as far as this node knows.
pub(crate) fn requires_backups(status: &RegionStatusResponse) -> bool {
    let backup = status
        .health
        .as_ref()
        .and_then(|health| health.continuous_backup.as_ref());
    backup.is_some_and(|backup| backup.required)
}

/// Lists the differences of each region, in the order in which to resolve them.
pub(crate) fn compare(expected: &Expected, observed: &Observed<'_>) -> Vec<Difference> {
    let regions: Vec<Region<'_>> = expected
        .regions
        .iter()
        .filter_map(|region| Region::find(region, observed))
        .collect();

    let mut differences = Vec::new();
    for region in &regions {
        let mut found = files::compare(expected, region);
        found.extend(members::compare(region));
        found.extend(state::compare(expected, region, &regions));
        found.extend(seals::compare(region));

        let name = &region.expected.name;
        differences.extend(found.into_iter().map(|difference| difference.in_region(name)));
    }

    // An outdated topology would lead the operator to install older files on the balancers.
    if !differences.iter().any(Difference::shows_outdated_topology) {
        differences.extend(balancers::compare(expected, &regions));
    }
    differences
}

/// Names an entry of `protected_accounts` in a sentence.
pub(crate) fn describe_account(account: &str) -> String {
    if account == EVERY_ACCOUNT {
        "every account".to_owned()
    } else {
        format!("account {account}")
    }
}
