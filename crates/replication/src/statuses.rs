//! Lets a site see the other regions' nodes as `kmsctl status` does, so that it can plan automatic steps.

use std::sync::Arc;

use kms_domain::model::rows::PeerRegion;
use kms_proto::admin::v1::RegionStatusResponse;
use kms_proto::internal::replication::v1 as pb;
use prost::Message;
use tokio::task::JoinSet;

use crate::ReplicationError;
use crate::driver::fitness::Faults;
use crate::driver::{Handle, Shared, call_with_timeout, client};
use crate::frame::Route;

/// Describes this node to the other members of the council.
#[tonic::async_trait]
pub trait StatusSource: Send + Sync {
    /// Returns the parts of the node's status that other regions may see, or the reason why it has none.
    async fn status(&self) -> Result<RegionStatusResponse, String>;

    /// Returns the node's faults, for its heartbeat responses. It must not wait for a disk.
    fn faults(&self) -> Faults;
}

impl Handle {
    /// Queries all of a peer's nodes concurrently, and returns the result for each endpoint. Only a node with a
    /// quorum responds.
    pub async fn statuses_of(
        &self,
        peer: &Arc<PeerRegion>,
    ) -> Vec<(String, Result<RegionStatusResponse, ReplicationError>)> {
        let mut calls = JoinSet::new();
        for endpoint in self.shared.endpoints_of(peer) {
            let (shared, peer) = (Arc::clone(&self.shared), Arc::clone(peer));
            calls.spawn(async move {
                let status = status_at(&shared, &peer, &endpoint).await;
                (endpoint, status)
            });
        }
        calls.join_all().await
    }
}

async fn status_at(
    shared: &Shared,
    peer: &PeerRegion,
    endpoint: &str,
) -> Result<RegionStatusResponse, ReplicationError> {
    let request = Route::between(&*shared.own_region()?, peer).address(pb::ReportStatusRequest::default());
    let mut client = client(peer, endpoint, shared.dial.as_ref())?;
    let response = call_with_timeout(shared.limits.heartbeat_timeout, client.report_status(request)).await?;

    // One region must not be able to speak for another.
    RegionStatusResponse::decode(response.status.as_slice())
        .ok()
        .filter(|status| status.region == peer.name.as_str())
        .ok_or(ReplicationError::InvalidResponse("the status is malformed"))
}
