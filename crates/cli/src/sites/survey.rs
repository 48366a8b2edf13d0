//! Finds the nodes and the connections that a step of a recovery needs among the observations.

use std::collections::BTreeSet;

use hyper::Uri;
use kms_diagnosis::{Observations, RegionLayout, Step, diagnose, layout};
use kms_proto::admin::v1::{NodeHealth, RegionStatusResponse};

use super::observe::observe;
use crate::failure::Failure;
use crate::session::Session;

/// One region, as it was last observed.
pub(crate) struct Site {
    pub(crate) cluster: Option<String>,
    pub(crate) name: String,
    pub(crate) is_witness: bool,
    /// A session whose commands run in this region.
    pub(crate) session: Session,
    /// The nodes that responded, ordered by id.
    pub(crate) nodes: Vec<Node>,
    /// The status of the leader, or else of the best-informed node.
    pub(crate) best: Option<RegionStatusResponse>,
    /// Whether some node did not respond.
    pub(crate) has_silent_node: bool,
}

/// A node that responded.
pub(crate) struct Node {
    /// A session whose commands go to this node alone.
    pub(crate) session: Session,
    pub(crate) status: RegionStatusResponse,
    /// The address of its Raft listener, if that is on the host of its admin listener.
    pub(crate) likely_address: String,
}

/// Everything that one round of queries has found.
pub(crate) struct Survey {
    pub(crate) sites: Vec<Site>,
    pub(crate) plan: Vec<Step>,
}

impl Survey {
    pub(crate) async fn take(session: &Session) -> Result<Self, Failure> {
        let observations = Box::pin(observe(session)).await?;
        let report = diagnose(&observations);

        let mut sites = Vec::new();
        for (summary, layout) in report.regions.iter().zip(layout(&observations)) {
            let Some(context) = layout.context else {
                continue;
            };
            sites.push(Site {
                cluster: summary.cluster.clone(),
                name: summary.region.clone(),
                is_witness: summary.witness,
                session: session.in_context(context, None),
                nodes: nodes_of(session, &observations, &layout),
                best: layout.best_node.cloned(),
                has_silent_node: !layout.failures.is_empty(),
            });
        }
        Ok(Self {
            sites,
            plan: report.plan,
        })
    }

    /// Returns the region called `name` in the cluster of `step`.
    pub(crate) fn site(&self, step: &Step, name: &str) -> Result<&Site, Failure> {
        let found = self.cluster_of(step).find(|site| site.name == name);
        found.ok_or_else(|| Failure::Usage(format!("kmsctl.toml has no operator's context for {name}")))
    }

    /// Returns the region that `--context` names, or else the only one whose nodes the plan may have to open.
    pub(crate) fn secret_owner(&self, session: &Session) -> Option<String> {
        // The name comes first: when a command is repeated, only another region may still need a secret.
        if session.selects_context_or_node() {
            let selected = session.context_name().ok()?;
            let mut sites = self.sites.iter();
            let site = sites.find(|site| site.session.context_name().is_ok_and(|name| name == selected))?;
            return Some(site.name.clone());
        }

        let steps = self.plan.iter().filter(|step| step.action.concerns_nodes());
        let mut regions: BTreeSet<&String> = steps.map(|step| &step.region).collect();
        regions.pop_first().filter(|_| regions.is_empty()).cloned()
    }

    pub(crate) fn cluster_of(&self, step: &Step) -> impl Iterator<Item = &Site> + use<'_> {
        let cluster = step.cluster.clone();
        self.sites.iter().filter(move |site| site.cluster == cluster)
    }
}

impl Site {
    pub(crate) fn node(&self, node_id: u64) -> Result<&Node, Failure> {
        let mut found = self.nodes.iter().filter(|node| node.status.node_id == node_id);
        match (found.next(), found.next()) {
            (Some(node), None) => Ok(node),
            (None, _) => Err(Failure::NotYet(format!(
                "node {node_id} of {} does not respond",
                self.name
            ))),
            (Some(_), Some(_)) => Err(Failure::Usage(format!(
                "two running nodes of {} have the id {node_id}: stop the old one",
                self.name
            ))),
        }
    }

    pub(crate) fn health(&self) -> Option<&NodeHealth> {
        self.best.as_ref()?.health.as_ref()
    }

    pub(crate) fn has_quorum(&self) -> bool {
        self.health().is_some_and(|health| health.has_quorum)
    }
}

fn nodes_of(session: &Session, observations: &Observations, layout: &RegionLayout<'_>) -> Vec<Node> {
    let mut nodes = Vec::new();
    for context in &observations.contexts {
        for observed in &context.nodes {
            let Ok(status) = &observed.result else {
                continue;
            };

            // The layout has each node once, even if several contexts lead to it.
            if layout.nodes.iter().any(|node| std::ptr::eq(*node, status)) {
                let uri: Uri = observed.endpoint.parse().unwrap_or_default();
                nodes.push(Node {
                    session: session.in_context(&context.name, Some(&observed.endpoint)),
                    status: status.clone(),
                    likely_address: format!("{}:{}", uri.host().unwrap_or_default(), status.raft_port),
                });
            }
        }
    }
    nodes.sort_by_key(|node| node.status.node_id);
    nodes
}
