//! Collects the key uses that the region's members have not flushed to the log yet.
//!
//! A member forgets a use only after its flush is applied. A view that is read after the members have
//! responded therefore contains every use that they did not report.

use crate::ServiceParts;
use crate::usage::KeyUsages;
use futures_util::future::join_all;
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::KeyUsageRow;
use kms_domain::vocabulary::Timestamp;
use kms_platform::tls::NodeDialler;
use kms_proto::internal::usage::v1 as pb;
use kms_proto::internal::usage::v1::usage_internal_client::UsageInternalClient;
use kms_proto::internal::usage::v1::usage_internal_server::{UsageInternal, UsageInternalServer};
use kms_raft::{CallingNode, Node};
use kms_replication::{KEYS_PER_QUESTION_MAX, SiteUses};
use moka::sync::Cache;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The most connections to members that are kept open, and how long an idle one is kept.
const CHANNELS_MAX: u64 = 32;
const CHANNEL_IDLE_TIME: Duration = Duration::from_secs(60);

/// Queries all members of the region.
pub(crate) struct UnflushedUses {
    node: Node,
    own: Arc<KeyUsages>,
    dialler: NodeDialler,
    channels: Cache<(u64, String), Channel>,
}

impl UnflushedUses {
    pub(crate) fn new(parts: &ServiceParts<'_>) -> Self {
        let config = parts.config;
        Self {
            node: parts.raft.clone(),
            own: Arc::clone(parts.usage),
            dialler: NodeDialler::new(
                Arc::clone(&parts.tls.raft),
                &config.cluster,
                config.region.clone(),
            ),
            channels: Cache::builder()
                .max_capacity(CHANNELS_MAX)
                .time_to_idle(CHANNEL_IDLE_TIME)
                .build(),
        }
    }

    /// Returns the unflushed uses of `keys` on all members that respond within `wait`.
    pub(crate) async fn of(&self, keys: &[KeyName], wait: Duration) -> SiteUses {
        let status = self.node.status();
        let others = status
            .members
            .iter()
            .filter(|member| member.node_id != status.node_id);
        let queries = others.map(|member| async move {
            let answer = timeout(wait, self.query(member.node_id, &member.address, keys)).await;
            let answer = answer.unwrap_or_else(|elapsed| Err(Status::deadline_exceeded(elapsed.to_string())));
            (member.node_id, answer)
        });

        let mut found = SiteUses::default();
        for (node, answer) in join_all(queries.collect::<Vec<_>>()).await {
            match answer {
                Ok(uses) => found.uses.extend(uses),
                Err(error) => {
                    tracing::warn!(node, %error, "cannot read a member's unflushed key uses");
                    found.silent_nodes.push(node);
                }
            }
        }
        found
            .uses
            .extend(keys.iter().filter_map(|key| self.own.newest_of(key)));
        found
    }

    async fn query(&self, node: u64, address: &str, keys: &[KeyName]) -> Result<Vec<KeyUsageRow>, Status> {
        let dial = || self.dialler.channel_to(node, address);
        let channel = self
            .channels
            .try_get_with((node, address.to_owned()), dial)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let mut client = UsageInternalClient::new(channel);

        let request = pb::ListUnflushedUsesRequest {
            keys: keys.iter().map(KeyName::to_string).collect(),
        };
        let newest = client.list_unflushed_uses(request).await?.into_inner().newest;

        let uses: Option<_> = newest.into_iter().map(|(key, used)| decode(&key, used)).collect();
        uses.ok_or_else(|| Status::internal("it reported a malformed use"))
    }
}

fn decode(key: &str, used: pb::KeyUse) -> Option<KeyUsageRow> {
    Some(KeyUsageRow {
        key: key.parse().ok()?,
        operation: used.operation.parse().ok()?,
        at: Timestamp(used.at_ms),
        request_id: used.request_id,
    })
}

/// Serves the queries of other members.
pub struct UsageService {
    node: Node,
    own: Arc<KeyUsages>,
}

impl UsageService {
    /// Creates the gRPC service, for the Raft listener.
    pub fn server(node: Node, own: Arc<KeyUsages>) -> UsageInternalServer<Self> {
        UsageInternalServer::new(Self { node, own })
    }

    /// A removed node still has a valid certificate.
    fn check_member<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let caller = request
            .extensions()
            .get::<CallingNode>()
            .map(|caller| caller.node_id);
        let members = self.node.status().members;
        if members.iter().any(|member| Some(member.node_id) == caller) {
            Ok(())
        } else {
            Err(Status::permission_denied(
                "the caller is not a member of the region",
            ))
        }
    }

    fn newest_of(&self, key: &str) -> Result<Option<pb::KeyUse>, Status> {
        let key: KeyName = key
            .parse()
            .map_err(|_| Status::invalid_argument("the key name is malformed"))?;
        Ok(self.own.newest_of(&key).map(|usage| pb::KeyUse {
            operation: usage.operation.to_string(),
            at_ms: usage.at.0,
            request_id: usage.request_id,
        }))
    }
}

#[tonic::async_trait]
impl UsageInternal for UsageService {
    async fn list_unflushed_uses(
        &self,
        request: Request<pb::ListUnflushedUsesRequest>,
    ) -> Result<Response<pb::ListUnflushedUsesResponse>, Status> {
        self.check_member(&request)?;
        let keys = request.into_inner().keys;
        if keys.len() > KEYS_PER_QUESTION_MAX {
            return Err(Status::invalid_argument("the request names too many keys"));
        }

        let mut newest = BTreeMap::new();
        for key in keys {
            newest.extend(self.newest_of(&key)?.map(|used| (key, used)));
        }
        Ok(Response::new(pb::ListUnflushedUsesResponse { newest }))
    }
}
