//! The planner's view of this node, and of the other members of the council.

use std::sync::Arc;

use super::Automation;
use crate::call::AdminCall;
use futures_util::future::join_all;
use kms_diagnosis::{ContextObservation, NodeError, NodeObservation, Observations};
use kms_domain::State;
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_replication::{Faults, StatusSource, automatic_failovers};

impl Automation {
    /// Status is not audited, so these calls bypass the trail.
    fn status_call(&self) -> Result<AdminCall, OperationError> {
        self.begin(Arc::new(self.call("RegionStatus")?))
    }

    /// Returns this node's view of its peers, and whether its region is suspended. Unlike a status, that reads no file.
    pub(super) fn own_view(&self) -> Option<(Vec<v1::PeerHealth>, bool)> {
        let call = self.status_call().ok()?;
        let state = &call.raft.view().state;
        let peers = state.peers().map(|peer| call.peer_health(state, peer)).collect();
        Some((peers, call.suspended_s(state).is_some()))
    }

    /// Queries all nodes of all members, as `kmsctl status` would.
    pub(super) async fn observe(&self) -> Observations {
        let view = self.parts.raft.view();
        let queries = view.state.other_members().map(|peer| async move {
            let results = self.parts.replication.statuses_of(peer).await.into_iter();
            let results =
                results.map(|(endpoint, result)| (endpoint, result.map_err(|error| error.to_string())));
            context(&peer.name, results)
        });
        let (mut contexts, mut own) = tokio::join!(join_all(queries), self.statuses_of_followers());
        own.push((String::new(), self.status().await));
        contexts.push(context(&self.parts.config.region, own));

        // The order decides between equal successors, so every site must have the same.
        contexts.sort_by(|a, b| a.name.cmp(&b.name));
        Observations {
            contexts,
            ..Observations::default()
        }
    }
}

fn context(
    region: &RegionName,
    results: impl IntoIterator<Item = (String, Result<v1::RegionStatusResponse, String>)>,
) -> ContextObservation {
    let nodes = results.into_iter().map(|(endpoint, result)| NodeObservation {
        endpoint,
        result: result.map_err(NodeError::Unreachable),
    });
    ContextObservation {
        name: region.to_string(),
        nodes: nodes.collect(),
        ..ContextObservation::default()
    }
}

#[tonic::async_trait]
impl StatusSource for Automation {
    async fn status(&self) -> Result<v1::RegionStatusResponse, String> {
        let status = async {
            self.status_call()?
                .region_status(v1::RegionStatusRequest {})
                .await
        };
        let status = Box::pin(status).await.map_err(|error| error.to_string())?;

        // Other regions need not learn of keys, accounts, people or seals.
        let health = status.health.map(|health| v1::NodeHealth {
            automatic_failover: health.automatic_failover,
            break_glass: health.break_glass,
            council_resolution: health.council_resolution,
            disk_full: health.disk_full,
            disputed_resources: health.disputed_resources,
            fence_cause: health.fence_cause,
            has_quorum: health.has_quorum,
            keys_with_rolled_back_changes: health.keys_with_rolled_back_changes,
            loss_resolution: health.loss_resolution,
            lost_revocations: health.lost_revocations,
            peers: health.peers,
            stand_in_partners: health.stand_in_partners,
            unchecked_partners: health.unchecked_partners,
            undecided_revocations: health.undecided_revocations,
            witness: health.witness,
            ..Default::default()
        });
        Ok(v1::RegionStatusResponse {
            health,
            audit_trail: None,
            key_hierarchy: None,
            revoked_certificates: Vec::new(),
            seals: None,
            ..status
        })
    }

    fn faults(&self) -> Faults {
        Faults {
            outage: self.parts.readiness.outage(),
            write_problem: self.parts.raft.write_problem(),
        }
    }
}

impl AdminCall {
    /// Returns `None` until the node has a region.
    pub(crate) fn automatic_failover(&self, state: &State) -> Option<v1::AutomaticFailover> {
        state.region().map(|own| v1::AutomaticFailover {
            awaits_failback: state.has_unmerged_changes()
                || (automatic_failovers(state, &own.name) > 0 && state.awaits_failback()),
            after_s: self.config.failover.map(|section| section.automatic_after_s),
            suspended_s: self.suspended_s(state),
            steps: self.automatic_steps.get(),
        })
    }
}
