//! The admin gRPC service: bootstrap, membership, pairing, the council, recovery, identities and status.
//!
//! Each file implements one call or a few related calls. A response omits values that the node does not know.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod access_keys;
mod accounts;
mod adoption;
mod audit_archive;
mod audit_trail;
mod automation;
mod backup_store;
mod blocks;
mod bootstrap;
mod bulk_change;
mod call;
mod certificates;
mod convert;
mod council;
mod create_backup;
mod describe_replication;
mod dispatch;
mod grants;
mod identities;
mod key_access;
mod key_hierarchy;
mod key_overrides;
mod key_stores;
mod kmip;
mod link_key;
mod list_key_inventory;
mod list_wrapping_keys;
mod membership;
mod protection;
mod proxy_stores;
mod raise_feature_level;
mod rebuild;
mod recover_key;
mod recovery;
mod region_identity;
mod region_pairs;
mod region_status;
mod require_backup;
mod revocation_lists;
mod seals;
mod trigger_snapshot;

pub use access::{Refusal, error_status, role_denial};
pub use automation::{AutomaticSteps, Automation};
pub use certificates::{get_certificates, install_certificates};
pub use kmip::kmip_problems;
pub use protection::protection_problem;
pub use rebuild::Rebuilder;
pub use region_status::is_split_brain;
pub use revocation_lists::{install_revocation_lists, revoked_certificates};

use access::{Rule, rules};
use call::{AdminCall, OperatorCall};
use dispatch::{Dispatch, TypedRequest};
use http::{HeaderMap, Request, Response};
use kms_authz::{Caller, Context};
use kms_domain::KmsError;
use kms_key_stores::KeyStores;
use kms_keyring::Keyring;
use kms_keyring::seal::manager::SealManager;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::errors::{Cause, OperationError};
use kms_platform::identity::{Operator, Peer};
use kms_platform::readiness::Readiness;
use kms_platform::tls::ListenerTls;
use kms_proto::admin::v1;
use kms_service::audit::{Audit, AuditPayload, Unaudited};
use kms_service::secret_fields::{SecretFields, ZeroizingResponse};
use kms_service::{Call, CallAction, RequestId, Service};
use kms_storage::DataFolder;
use kms_transport::grpc::{
    Handler, PendingResponse, RequestBody, Router, {self},
};
use prost::Message;
use serde::Serialize;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

/// The start of the path of every admin call.
pub const PATH_PREFIX: &str = "/concord.kms.admin.v1.Admin/";

/// The timeout for calls that move data, such as bootstrapping a region or writing a snapshot.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(120);

/// The deadline of an admin call: the longest timeout within it, plus time to report that timeout.
const CALL_DURATION_MAX: Duration = Duration::from_secs(130);

/// Tools poll this call every few seconds, so its successes are not logged.
const UNLOGGED_CALL: &str = "RegionStatus";

/// The parts of the node that operator calls use.
pub struct AdminParts {
    /// The node's configuration.
    pub config: Config,
    /// This node's member of the region's Raft group.
    pub raft: kms_raft::Node,
    /// The driver that replicates to other regions.
    pub replication: kms_replication::Handle,
    /// The open data folder.
    pub disk: Arc<DataFolder>,
    /// The root key, and the region's keys that it protects.
    pub keyring: Arc<Keyring>,
    /// The seals of the root key.
    pub seals: Arc<SealManager>,
    /// The connections to HSMs and external key store proxies.
    pub key_stores: Arc<KeyStores>,
    /// The wall clock.
    pub clock: Clock,
    /// This node's audit trail.
    pub audit: Arc<Audit>,
    /// The scheduled backups, if they are configured.
    pub backups: Option<Arc<kms_tasks::backup::Backups>>,
    /// The object stores that background tasks cannot use.
    pub store_health: kms_platform::object_stores::StoreHealth,
    /// Whether the node is serving.
    pub readiness: Readiness,
    /// The listeners' certificates.
    pub tls: ListenerTls,
    /// Whether the node's files would start it again.
    pub restart_check: kms_platform::restart_check::RestartCheck,
    /// Gives the node new data.
    pub rebuilder: Arc<Rebuilder>,
    /// The commit that the node reports.
    pub commit: &'static str,
    /// When the node started.
    pub started_at: std::time::Instant,
    /// The automatic steps that the node is considering.
    pub automatic_steps: AutomaticSteps,
}

/// Implements `concord.kms.admin.v1.Admin` on one node.
pub struct AdminService {
    service: Arc<Service>,
    parts: Arc<AdminParts>,
    others: Router,
}

impl AdminService {
    /// Creates the service. `others` receives all other calls.
    pub fn new(service: Arc<Service>, parts: AdminParts, others: Router) -> Self {
        Self {
            service,
            parts: Arc::new(parts),
            others,
        }
    }

    /// Returns the part of the service that acts without an operator.
    pub fn automation(&self) -> Automation {
        Automation {
            service: Arc::clone(&self.service),
            parts: Arc::clone(&self.parts),
        }
    }

    /// Decodes one call, and passes it to [`Dispatch::run`]. This function is compiled once for each type of
    /// request, so it does nothing else.
    fn run<Q, R, F>(
        &self,
        rule: Rule<Q>,
        (operator, request): (&Peer<Operator>, Request<RequestBody>),
        handler: fn(AdminCall, Q) -> F,
        respond: fn(R) -> Result<Response<Body>, Status>,
    ) -> PendingResponse
    where
        Q: Serialize + SecretFields + Message + Default + 'static,
        R: AuditPayload + Send + 'static,
        F: Future<Output = Result<R, OperationError>> + Send + 'static,
    {
        let dispatch = Dispatch {
            service: Arc::clone(&self.service),
            parts: Arc::clone(&self.parts),
            operator: operator.clone(),
            name: rule.name,
            works_below_floor: rule.works_below_floor(),
        };
        let run = move |headers, request: Result<Q, OperationError>| {
            let request = request.map(|request| TypedRequest::boxed(rule, request, handler, respond));
            dispatch.run(headers, request)
        };
        grpc::in_own_task(grpc::with_message(request, run))
    }
}

/// Logs an operator's call, with its error if it has failed.
pub fn log_outcome(call: &'static str, operator: &Operator, error: Option<&OperationError>) {
    let operator = &operator.name;
    match error {
        None if call == UNLOGGED_CALL => {}
        None => tracing::info!(call, %operator, "operator call"),
        Some(progress @ OperationError::Caused(_, Cause::InProgress)) => {
            tracing::info!(call, %operator, %progress, "operator call in progress");
        }
        Some(error) => tracing::info!(call, %operator, %error, "operator call refused"),
    }
}

/// Builds the response to an admin call. Operators may request responses of any size.
pub fn respond(response: impl Message + SecretFields) -> Result<Response<Body>, Status> {
    let response = ZeroizingResponse(response);
    grpc::respond(&response.0, usize::MAX)
}

impl AdminParts {
    fn call(
        &self,
        name: &'static str,
        operator: &Peer<Operator>,
        request_id: Option<RequestId>,
        headers: &HeaderMap,
    ) -> Result<Call<OperatorCall>, OperationError> {
        let principal = operator
            .identity
            .arn()
            .parse()
            .map_err(|_| KmsError::Internal("the operator's name cannot be used in an ARN".to_owned()))?;
        let context = Context {
            caller: Caller::Operator(principal),
            source: operator.address.ip(),
            time: self.clock.now(),
            region: self.config.region.clone(),
            addressed_region: None,
            is_secure: true,
            user_agent: grpc::user_agent(headers).map(Into::into),
            services: Default::default(),
        };
        let deadline = Instant::now() + CALL_DURATION_MAX;
        Ok(Call::new(OperatorCall(name), context, request_id, deadline))
    }
}

macro_rules! calls {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        impl CallAction for OperatorCall {
            fn is_change(self) -> bool {
                match self.0 {
                    $(stringify!($name) => stringify!($kind) == "change",)+
                    _ => false,
                }
            }
        }

        impl Handler<Peer<Operator>> for AdminService {
            fn handle(&self, operator: &Peer<Operator>, request: Request<RequestBody>) -> PendingResponse {
                match request.uri().path().strip_prefix(PATH_PREFIX) {
                    $(Some(stringify!($name)) => {
                        let handler = |node: AdminCall, request: v1::$request| async move {
                            node.$method(request).await
                        };
                        self.run(rules::$name, (operator, request), handler, respond)
                    })+
                    Some("CreateBackup") => {
                        let handler = |node: AdminCall, request: v1::CreateBackupRequest| async move {
                            node.create_backup(request).await.map(Unaudited)
                        };
                        let respond = |Unaudited(pieces)| Ok(grpc::respond_with_stream(pieces));
                        self.run(rules::CreateBackup, (operator, request), handler, respond)
                    }
                    _ => self.others.handle(operator, request),
                }
            }
        }
    };
}

kms_proto::every_admin_operation!(calls);
