//! The admin gRPC service: bootstrap, membership, pairing, the council, recovery, identities and status.
//!
//! Each file implements one call or a few related calls. A response omits values that the node does not know.

mod access_keys;
mod accounts;
mod audit_archive;
mod audit_trail;
mod blocks;
mod bootstrap;
mod bulk_change;
mod call;
mod convert;
mod council;
mod create_backup;
mod describe_replication;
mod identities;
mod key_hierarchy;
mod key_overrides;
mod key_stores;
mod link_key;
mod list_wrapping_keys;
mod membership;
mod proxy_stores;
mod raft_errors;
mod raise_feature_level;
pub(crate) mod recovery;
mod region_identity;
mod region_pairs;
mod region_status;
mod seals;
mod trigger_snapshot;

use crate::audit::{Audit, AuditPayload, Unaudited};
use crate::clock::Clock;
use crate::config::Config;
use crate::errors::{OperationError, status};
use crate::grpc::request_id;
use crate::identity::{Operator, Peer};
use crate::key_stores::KeyStores;
use crate::keyring::Keyring;
use crate::node::{ListenerTls, Readiness};
use crate::seal::manager::SealManager;
use crate::service::Call;
use crate::service::handler::handle_call;
use call::{AdminCall, OperatorCall};
use kms_authz::{Caller, Context};
use kms_domain::KmsError;
use kms_domain::vocabulary::AccountId;
use kms_proto::admin::v1;
use kms_proto::admin::v1::admin_server::Admin;
use kms_storage::DataFolder;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// The timeout for calls that move data, such as bootstrapping a region or writing a snapshot.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(120);

/// The deadline of an admin call: the longest timeout within it, plus time to report that timeout.
const CALL_DURATION_MAX: Duration = Duration::from_secs(130);

/// Tools poll this call every few seconds, so its successes are not logged.
const UNLOGGED_CALL: &str = "RegionStatus";

/// The parts of the node that operator calls use.
pub(crate) struct AdminParts {
    pub(crate) config: Config,
    pub(crate) raft: kms_raft::Node,
    pub(crate) replication: kms_replication::Handle,
    pub(crate) disk: Arc<DataFolder>,
    pub(crate) keyring: Arc<Keyring>,
    pub(crate) seals: Arc<SealManager>,
    pub(crate) key_stores: Arc<KeyStores>,
    pub(crate) clock: Clock,
    pub(crate) audit: Arc<Audit>,
    pub(crate) backups: Option<Arc<crate::backup::Backups>>,
    pub(crate) store_health: crate::object_stores::StoreHealth,
    pub(crate) readiness: Readiness,
    pub(crate) tls: ListenerTls,
    pub(crate) started_at: std::time::Instant,
}

/// Implements `concord.kms.admin.v1.Admin` on one node.
pub struct AdminService {
    parts: Arc<AdminParts>,
}

impl AdminService {
    pub(crate) fn new(parts: AdminParts) -> Self {
        Self {
            parts: Arc::new(parts),
        }
    }

    /// Authorizes, audits and runs one call, and logs the operator and the outcome.
    async fn run<Q, R, F>(
        &self,
        name: &'static str,
        request: Request<Q>,
        handler: impl FnOnce(AdminCall, Q) -> F,
    ) -> Result<Response<R>, Status>
    where
        Q: AuditPayload + Sync,
        R: AuditPayload,
        F: Future<Output = Result<R, OperationError>>,
    {
        let Some(operator) = request.extensions().get::<Peer<Operator>>().cloned() else {
            return Err(Status::unauthenticated(
                "the admin API requires an operator certificate",
            ));
        };
        let call = self.call(name, &operator, &request);
        let parts = Arc::clone(&self.parts);
        let result = handle_call(
            &self.parts.audit,
            call,
            Ok(request.into_inner()),
            async |call, request| handler(AdminCall::begin(parts, call)?, request).await,
        );
        let (result, operator) = (result.await, operator.identity.name);
        match &result {
            Ok(_) if name == UNLOGGED_CALL => {}
            Ok(_) => tracing::info!(call = name, %operator, "operator call"),
            Err(error) => tracing::info!(call = name, %operator, %error, "operator call refused"),
        }
        result.map(Response::new).map_err(|error| status(&error))
    }

    fn call<Q>(
        &self,
        name: &'static str,
        operator: &Peer<Operator>,
        request: &Request<Q>,
    ) -> Result<Call<OperatorCall>, OperationError> {
        // Operators belong to no account, so their ARN uses the reserved account 000000000000.
        let principal = format!(
            "arn:aws:iam::{}:operator/{}",
            AccountId::FIRST,
            operator.identity.name
        );
        let principal = principal
            .parse()
            .map_err(|_| KmsError::Internal("the operator's name cannot be used in an ARN".to_owned()))?;
        let agent = request.metadata().get("user-agent");
        let context = Context {
            caller: Caller::Operator(principal),
            source: operator.address.ip(),
            time: self.parts.clock.now(),
            region: self.parts.config.region.clone(),
            is_secure: true,
            user_agent: agent.and_then(|agent| agent.to_str().ok()).map(Into::into),
            services: Default::default(),
        };
        let request_id = request_id(request.metadata())?;
        let deadline = Instant::now() + CALL_DURATION_MAX;
        Ok(Call::new(OperatorCall(name), context, request_id, deadline))
    }
}

macro_rules! calls {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        /// Returns whether the named admin call can change state.
        pub(crate) fn is_change(name: &str) -> bool {
            match name {
                $(stringify!($name) => stringify!($kind) == "change",)+
                _ => false,
            }
        }

        #[tonic::async_trait]
        impl Admin for AdminService {
            type CreateBackupStream = create_backup::Pieces;

            async fn create_backup(
                &self,
                request: Request<v1::CreateBackupRequest>,
            ) -> Result<Response<Self::CreateBackupStream>, Status> {
                let handler =
                    async |node: AdminCall, request| node.create_backup(request).await.map(Unaudited);
                let Unaudited(pieces) = self.run("CreateBackup", request, handler).await?.into_inner();
                Ok(Response::new(pieces))
            }

            $(
                async fn $method(
                    &self,
                    request: Request<v1::$request>,
                ) -> Result<Response<v1::$response>, Status> {
                    let handler = async |node: AdminCall, request| node.$method(request).await;
                    self.run(stringify!($name), request, handler).await
                }
            )+
        }
    };
}

kms_proto::every_admin_operation!(calls);
