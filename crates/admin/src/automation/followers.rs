//! Lets the leader see the other nodes of its own site. A load balancer may check only some of them, and any of them may
//! reach a site that the leader does not.

use std::sync::Arc;
use std::time::Duration;

use super::Automation;
use futures_util::future::join_all;
use kms_platform::tls::NodeDialler;
use kms_proto::admin::v1::RegionStatusResponse;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::status_internal_client::StatusInternalClient;
use kms_proto::internal::replication::v1::status_internal_server::{StatusInternal, StatusInternalServer};
use kms_raft::CallingNode;
use kms_replication::StatusSource;
use prost::Message;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// As long as the leader waits for the nodes of other regions.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Automation {
    /// Creates the gRPC service for the Raft listener.
    pub fn server(self) -> StatusInternalServer<Self> {
        StatusInternalServer::new(self)
    }

    /// Returns the address of each other member of the region, with its status or the reason why it gave none.
    pub(super) async fn statuses_of_followers(&self) -> Vec<(String, Result<RegionStatusResponse, String>)> {
        let config = &self.parts.config;
        let dialler = &NodeDialler::new(
            Arc::clone(&self.parts.tls.raft),
            &config.cluster,
            config.region.clone(),
        );

        let mut members = self.parts.raft.status().members;
        members.retain(|member| member.node_id != config.node_id);
        let queries = members.into_iter().map(|member| async move {
            let result = timeout(
                FOLLOWER_TIMEOUT,
                status_of(dialler, member.node_id, &member.address),
            )
            .await;
            (
                member.address,
                result.unwrap_or_else(|elapsed| Err(elapsed.to_string())),
            )
        });
        join_all(queries).await
    }
}

async fn status_of(
    dialler: &NodeDialler,
    node_id: u64,
    address: &str,
) -> Result<RegionStatusResponse, String> {
    let channel = dialler
        .channel_to(node_id, address)
        .map_err(|error| error.to_string())?;
    let response = StatusInternalClient::new(channel)
        .report_status(pb::ReportStatusRequest::default())
        .await
        .map_err(|status| status.to_string())?;
    RegionStatusResponse::decode(response.get_ref().status.as_slice()).map_err(|error| error.to_string())
}

#[tonic::async_trait]
impl StatusInternal for Automation {
    async fn report_status(
        &self,
        request: Request<pb::ReportStatusRequest>,
    ) -> Result<Response<pb::ReportStatusResponse>, Status> {
        // A removed node still has a valid certificate.
        let caller = request.extensions().get::<CallingNode>();
        if !caller.is_some_and(|caller| self.parts.raft.member_ids().contains(&caller.node_id)) {
            return Err(Status::permission_denied(
                "the caller is not a member of the region",
            ));
        }

        let status = self.status().await.map_err(Status::unavailable)?;
        Ok(Response::new(pb::ReportStatusResponse {
            status: status.encode_to_vec(),
        }))
    }
}
