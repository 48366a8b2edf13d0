//! Collects the key uses that the region's members have not flushed to the log yet.
//!
//! A member forgets a use only after its flush is applied. A view that is read after the members have
//! responded therefore contains every use that they did not report.

use crate::usage::KeyUsages;
use crate::{Call, Service, ServiceParts};
use futures_util::future::join_all;
use kms_authz::{Parameters, TRAILING_DAYS, reads_condition_key};
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::KeyUsageRow;
use kms_domain::vocabulary::Timestamp;
use kms_platform::errors::OperationError;
use kms_platform::tls::NodeDialler;
use kms_proto::internal::usage::v1 as pb;
use kms_proto::internal::usage::v1::usage_internal_client::UsageInternalClient;
use kms_proto::internal::usage::v1::usage_internal_server::{UsageInternal, UsageInternalServer};
use kms_raft::{CallingNode, Node};
use moka::sync::Cache;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The longest wait for a member. The call then proceeds without that member's uses.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// The most connections to members that are kept open, and how long an idle one is kept.
const CHANNELS_MAX: u64 = 32;
const CHANNEL_IDLE_TIME: Duration = Duration::from_secs(60);

/// Queries all members of the region.
pub struct UnflushedUses {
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

    /// Returns the newest unflushed use of a key on any reachable member. Waits for at most half of the time
    /// until `deadline`.
    pub async fn newest(&self, key: KeyName, deadline: Instant) -> Option<KeyUsageRow> {
        let wait = MEMBER_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()) / 2);
        let status = self.node.status();
        let others = status
            .members
            .iter()
            .filter(|member| member.node_id != status.node_id);
        let queries = others.map(|member| async move {
            let answer = timeout(wait, self.query(member.node_id, &member.address, key)).await;
            let answer = answer.unwrap_or_else(|elapsed| Err(elapsed.to_string()));
            answer.unwrap_or_else(|error| {
                tracing::warn!(node = member.node_id, %error, "cannot read a member's unflushed key uses");
                None
            })
        });
        let uses = join_all(queries.collect::<Vec<_>>()).await.into_iter().flatten();
        uses.chain(self.own.newest_of(&key)).max_by_key(|usage| usage.at)
    }

    async fn query(&self, node: u64, address: &str, key: KeyName) -> Result<Option<KeyUsageRow>, String> {
        let dial = || self.dialler.channel_to(node, address);
        let channel = self.channels.try_get_with((node, address.to_owned()), dial);
        let mut client = UsageInternalClient::new(channel.map_err(|error| error.to_string())?);
        let request = pb::GetUnflushedUseRequest { key: key.to_string() };
        let response = client.get_unflushed_use(request).await;
        let Some(newest) = response.map_err(|status| status.to_string())?.into_inner().newest else {
            return Ok(None);
        };
        Ok(Some(KeyUsageRow {
            key,
            operation: newest
                .operation
                .parse()
                .map_err(|_| "it reported an unknown operation")?,
            at: Timestamp(newest.at_ms),
            request_id: newest.request_id,
        }))
    }
}

impl Service {
    /// Returns the call's parameters, adding the newest unflushed use of the key `key_id` for the condition
    /// key `kms:TrailingDaysWithoutKeyUsage`.
    ///
    /// The members are queried only if a policy reads that condition key, so that an unreachable member does
    /// not delay disabling other keys.
    pub async fn with_unflushed_use(&self, call: &Call, key_id: &str) -> Result<Parameters, OperationError> {
        self.rates.count(call)?;
        let state = &self.read_view(call.deadline).await?.view.state;
        let reference = key_id.parse().ok();
        let key = reference.and_then(|reference| state.resolve(call.account(), &reference).ok());
        let mut parameters = call.parameters.clone();
        if let Some(key) = key
            && key.name().account == call.account()
            && reads_condition_key(state, &call.context.caller, &key.key, TRAILING_DAYS)
        {
            let newest = self.unflushed_uses.newest(key.name(), call.deadline).await;
            parameters.unflushed_use = newest.map(|usage| usage.at);
        }
        Ok(parameters)
    }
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
}

#[tonic::async_trait]
impl UsageInternal for UsageService {
    async fn get_unflushed_use(
        &self,
        request: Request<pb::GetUnflushedUseRequest>,
    ) -> Result<Response<pb::GetUnflushedUseResponse>, Status> {
        // A removed node still has a valid certificate.
        let caller = request
            .extensions()
            .get::<CallingNode>()
            .map(|caller| caller.node_id);
        let members = self.node.status().members;
        if !members.iter().any(|member| Some(member.node_id) == caller) {
            return Err(Status::permission_denied(
                "the caller is not a member of the region",
            ));
        }
        let key = request.get_ref().key.parse();
        let key: KeyName = key.map_err(|_| Status::invalid_argument("the key name is malformed"))?;
        let newest = self.own.newest_of(&key).map(|usage| pb::KeyUse {
            operation: usage.operation.to_string(),
            at_ms: usage.at.0,
            request_id: usage.request_id,
        });
        Ok(Response::new(pb::GetUnflushedUseResponse { newest }))
    }
}
