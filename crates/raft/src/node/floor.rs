//! Brings a region that an older release has left below the [floor](kms_proto::floor) up to it.
//!
//! Until then the node takes part in Raft and applies its log, but refuses reads and proposals. Every caller and
//! every peer needs one of those, so no other code has to handle an older level.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::model::command::RaiseFeatureLevel;
use kms_domain::{Command, Proposal};
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use tokio::time::Instant;

use super::{Core, Node};
use crate::encoding::encode_proposal;
use crate::error::ProposeError;
use crate::state_machine::View;

/// How often a node below the floor checks whether it leads.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout of the proposal, and the pause after its failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Raises the region to the floor as soon as this node leads it. Returns once the region is there.
///
/// Unlike a raise above the floor, this neither waits for a day nor asks every member: the region serves nobody
/// meanwhile, and one dead member would block it for ever. The voters that elected this node support the floor.
pub(super) async fn raise_to_floor(core: Arc<Core>) {
    let raising = async {
        loop {
            let is_due = core.observed.leadership.borrow().leads && core.why_below_floor().is_some();
            if is_due && let Err(error) = core.propose_floor().await {
                tracing::warn!(%error, "failed to raise the region's feature level; will retry");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };

    tokio::select! {
        () = core.floor_reached() => {}
        () = raising => {}
    }
}

impl Core {
    async fn propose_floor(&self) -> Result<(), ProposeError> {
        let level = OLDEST_SERVED_LEVEL;
        tracing::info!(
            level,
            "raising the region to the oldest feature level that this release serves"
        );

        let command = Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
        let proposal = Proposal::internal((self.clock)().corrected, command);
        self.propose_as_leader(encode_proposal(&proposal), Instant::now() + RETRY_INTERVAL)
            .await
            .map(drop)
    }

    /// Waits until this node has applied a state that has a region at the floor or above.
    async fn floor_reached(&self) {
        let is_reached =
            |view: &Arc<View>| view.state.region().is_some() && view.level_below_floor().is_none();

        // The views end only when the node stops, and nothing may start then.
        if self.views.clone().wait_for(is_reached).await.is_err() {
            std::future::pending().await
        }
    }

    /// Returns the reason, with the upgrade step, if this node's region is below the floor.
    pub(super) fn why_below_floor(&self) -> Option<String> {
        let level = self.views.borrow().level_below_floor()?;
        let old_members: Vec<String> = self
            .local
            .old_members
            .node_ids()
            .iter()
            .map(|node_id| format!("node {node_id}"))
            .collect();
        let step = if old_members.is_empty() {
            "The level rises once a node of this release leads: start or upgrade the region's other nodes"
                .to_owned()
        } else {
            format!(
                "Upgrade {} too, or roll this node back",
                old_members.join(" and ")
            )
        };

        Some(format!(
            "{} is at feature level {level}, but this release serves only from level {OLDEST_SERVED_LEVEL}. {step}",
            self.local.region()
        ))
    }
}

impl Node {
    /// Returns the reason, with the upgrade step, if this node's region is below the floor.
    pub fn why_below_floor(&self) -> Option<String> {
        self.inner.core.why_below_floor()
    }

    /// Waits until the node may start its background duties, which is when its region has reached the floor.
    pub async fn await_floor(&self) {
        let core = &self.inner.core;

        // A new node has no region to wait for. A node that has a log may not have applied it yet.
        let is_new = core.log.last().is_none() && core.views.borrow().applied.is_none();
        if !is_new {
            core.floor_reached().await;
        }
    }
}
