//! The admin API of a sealed node. It implements the calls that unseal or rebuild the node, and rejects the others with the reason.

use http::{HeaderMap, Request};
use kms_admin::{
    PATH_PREFIX, Rebuilder, Refusal, error_status, get_certificates, install_certificates,
    install_revocation_lists, log_outcome, respond, revoked_certificates, role_denial,
};
use kms_domain::KmsError;
use kms_keyring::seal::manager::{SealManager, refusal, secret};
use kms_platform::config::Config;
use kms_platform::errors::{OperationError, status};
use kms_platform::identity::{Operator, Peer};
use kms_platform::tls::ListenerTls;
use kms_proto::admin::v1;
use kms_service::audit::SealedCalls;
use kms_service::secret_fields::SecretFields;
use kms_transport::grpc::{Handler, PendingResponse, RequestBody, Router, with_message};
use prost::Message;
use serde::Serialize;
use std::future::ready;
use std::sync::Arc;
use std::time::Instant;
use tonic::Status;

/// Implements `concord.kms.admin.v1.Admin` on a sealed node.
pub(super) struct SealedService {
    /// The fields of the status that do not change.
    identity: v1::RegionStatusResponse,
    started_at: Instant,
    tls: ListenerTls,
    seals: Arc<SealManager>,
    calls: Arc<SealedCalls>,
    rebuilder: Arc<Rebuilder>,
    /// Receives the calls of other services.
    others: Router,
}

impl SealedService {
    pub(super) fn new(
        config: &Config,
        tls: ListenerTls,
        seals: Arc<SealManager>,
        calls: Arc<SealedCalls>,
        rebuilder: Arc<Rebuilder>,
        others: Router,
    ) -> Self {
        let identity = v1::RegionStatusResponse {
            cluster: config.cluster.clone(),
            region: config.region.to_string(),
            node_id: config.node_id,
            software_version: kms_version::VERSION.to_owned(),
            software_commit: crate::version::commit().to_owned(),
            newest_feature_level: kms_platform::feature_level::known(&config.data_dir),
            approvals: config.admin.approvals,
            is_formatted: kms_storage::is_formatted(&config.data_dir),
            ..rebuilder.status()
        };
        Self {
            identity,
            started_at: Instant::now(),
            tls,
            seals,
            calls,
            rebuilder,
            others,
        }
    }

    fn report(&self) -> v1::RegionStatusResponse {
        v1::RegionStatusResponse {
            uptime_s: self.started_at.elapsed().as_secs(),
            not_serving_reason: Some(self.seals.sealed_reason()),
            revoked_certificates: revoked_certificates(&self.tls),
            seals: Some(self.seals.status()),
            ..self.identity.clone()
        }
    }

    /// Returns the error for a call that needs the root key. Clients then try another node.
    fn sealed_error(&self) -> Status {
        let node = self.identity.node_id;
        let reason = self.seals.sealed_reason();
        status(&OperationError::Unavailable(format!("node {node} is {reason}")))
    }

    /// Runs a call on the node's seals or certificates.
    fn run<Q, R, F>(
        &self,
        name: &'static str,
        call: (&Peer<Operator>, Request<RequestBody>),
        handler: impl FnOnce(Arc<SealManager>, Q) -> F + Send + 'static,
    ) -> PendingResponse
    where
        Q: Message + Default + 'static,
        R: Message + SecretFields + Serialize + 'static,
        F: Future<Output = Result<R, OperationError>> + Send + 'static,
    {
        let seals = Arc::clone(&self.seals);
        self.run_recorded(name, call, |_, _, request| async move {
            Ok(handler(seals, request).await?)
        })
    }

    /// Runs a call, logs it, and keeps it for the audit trail. The call runs in a task of its own, so that a
    /// caller that disconnects cannot leave an attempt unrecorded.
    fn run_recorded<Q, R, F>(
        &self,
        name: &'static str,
        (operator, request): (&Peer<Operator>, Request<RequestBody>),
        handler: impl FnOnce(Operator, HeaderMap, Q) -> F + Send + 'static,
    ) -> PendingResponse
    where
        Q: Message + Default + 'static,
        R: Message + SecretFields + Serialize + 'static,
        F: Future<Output = Result<R, Box<Refusal>>> + Send + 'static,
    {
        let calls = Arc::clone(&self.calls);
        let operator = operator.clone();
        with_message(
            request,
            move |headers, request: Result<Q, OperationError>| async move {
                let task = tokio::spawn(async move {
                    let caller = operator.identity.clone();
                    let result = async move { handler(caller, headers, request?).await }.await;

                    let outcome = result.as_ref().map_err(|refusal| &refusal.error);
                    log_outcome(name, &operator.identity, outcome.err());
                    let response = outcome.map(|response| serde_json::json!(response));
                    calls.add(name, operator, response.map_err(Clone::clone));
                    result
                });
                let result = task
                    .await
                    .map_err(|_| Status::internal("the call was interrupted"))?;
                respond(result.map_err(|refusal| error_status(&refusal.error, refusal.request_code))?)
            },
        )
    }
}

impl Handler<Peer<Operator>> for SealedService {
    fn handle(&self, operator: &Peer<Operator>, request: Request<RequestBody>) -> PendingResponse {
        let call = request.uri().path().strip_prefix(PATH_PREFIX);
        if let Some((name, error)) = call.and_then(|call| role_denial(call, &operator.identity)) {
            log_outcome(name, &operator.identity, Some(&error));
            let denial = error_status(&error, None);
            self.calls.add(name, operator.clone(), Err(error));
            return with_message(request, move |_, _: Result<(), _>| ready(Err(denial)));
        }

        let rebuilder = Arc::clone(&self.rebuilder);
        let response = match call {
            Some("RebuildNode") => {
                return self.run_recorded(
                    "RebuildNode",
                    (operator, request),
                    |caller, headers, request| async move {
                        rebuilder.rebuild_sealed(&caller, &headers, request).await
                    },
                );
            }
            Some("CheckApproval") => {
                return self.run_recorded(
                    "CheckApproval",
                    (operator, request),
                    move |caller, headers, request| {
                        ready(rebuilder.check_approval_sealed(&caller, &headers, &request))
                    },
                );
            }
            Some("Approve") => {
                return self.run_recorded("Approve", (operator, request), move |caller, _, request| {
                    ready(rebuilder.approve_sealed(&caller, &request).map_err(Into::into))
                });
            }
            Some("Unseal") => return self.run("Unseal", (operator, request), unseal),
            Some("ExportSeals") => return self.run("ExportSeals", (operator, request), export_seals),
            Some("InstallSeals") => return self.run("InstallSeals", (operator, request), install_seals),
            Some("InstallCertificates") => {
                let tls = self.tls.clone();
                let install = move |_: Arc<SealManager>, request: v1::InstallCertificatesRequest| {
                    install_certificates(tls, request)
                };
                return self.run("InstallCertificates", (operator, request), install);
            }
            Some("InstallRevocationLists") => {
                let tls = self.tls.clone();
                let install = move |_, request| install_revocation_lists(tls, request);
                return self.run("InstallRevocationLists", (operator, request), install);
            }
            Some("GetCertificates") => respond(get_certificates(&self.tls)),
            Some("RegionStatus") => respond(self.report()),
            Some(_) => Err(self.sealed_error()),
            None => return self.others.handle(operator, request),
        };

        with_message(request, move |_, request: Result<(), _>| {
            ready(request.map_err(|error| status(&error)).and(response))
        })
    }
}

async fn unseal(
    seals: Arc<SealManager>,
    request: v1::UnsealRequest,
) -> Result<v1::UnsealResponse, OperationError> {
    let missing = || KmsError::Validation("Unseal needs shares or a passphrase".to_owned());
    let name = seals
        .unseal(&secret(request.secret)?.ok_or_else(missing)?)
        .await?;
    Ok(v1::UnsealResponse {
        name: Some(name.to_string()),
    })
}

async fn export_seals(
    seals: Arc<SealManager>,
    _: v1::ExportSealsRequest,
) -> Result<v1::ExportSealsResponse, OperationError> {
    let seals = seals.export().await?;
    Ok(v1::ExportSealsResponse { seals })
}

async fn install_seals(
    seals: Arc<SealManager>,
    request: v1::InstallSealsRequest,
) -> Result<v1::InstallSealsResponse, OperationError> {
    let received = kms_seal::decode_seals(&request.seals).map_err(refusal)?;
    seals.change(|store| store.install(received)).await?;
    Ok(v1::InstallSealsResponse {})
}
