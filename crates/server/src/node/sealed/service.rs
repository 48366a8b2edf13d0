//! The admin API of a sealed node. It implements four calls, and rejects the others with the reason.

use crate::audit::SealedCalls;
use crate::config::Config;
use crate::errors::{OperationError, status};
use crate::identity::{Operator, Peer};
use crate::seal::manager::{SealManager, refusal, secret};
use kms_domain::KmsError;
use kms_proto::admin::v1;
use kms_proto::admin::v1::admin_server::Admin;
use serde::Serialize;
use std::sync::Arc;
use std::time::Instant;
use tonic::{Request, Response, Status};

/// Implements `concord.kms.admin.v1.Admin` on a sealed node.
pub(super) struct SealedService {
    /// The fields of the status that do not change.
    identity: v1::RegionStatusResponse,
    started_at: Instant,
    seals: Arc<SealManager>,
    calls: Arc<SealedCalls>,
}

impl SealedService {
    pub(super) fn new(config: &Config, seals: Arc<SealManager>, calls: Arc<SealedCalls>) -> Self {
        let identity = v1::RegionStatusResponse {
            cluster: config.cluster.clone(),
            region: config.region.to_string(),
            node_id: config.node_id,
            software_version: env!("CARGO_PKG_VERSION").to_owned(),
            newest_feature_level: crate::feature_level::known(&config.data_dir),
            ..Default::default()
        };
        Self {
            identity,
            started_at: Instant::now(),
            seals,
            calls,
        }
    }

    fn report(&self) -> v1::RegionStatusResponse {
        v1::RegionStatusResponse {
            uptime_s: self.started_at.elapsed().as_secs(),
            not_serving_reason: Some(self.seals.sealed_reason()),
            seals: Some(self.seals.status()),
            ..self.identity.clone()
        }
    }

    /// Returns the error for a call that needs the root key. Clients then try another node.
    fn sealed_error(&self) -> Status {
        let (node, reason) = (self.identity.node_id, self.seals.sealed_reason());
        status(&OperationError::Unavailable(format!("node {node} is {reason}")))
    }

    /// Runs a call, logs it, and keeps it for the audit trail. The call runs in a task of its own, so that a
    /// caller that disconnects cannot leave an attempt unrecorded.
    async fn run<Q, R, F>(
        &self,
        name: &'static str,
        request: Request<Q>,
        handler: fn(Arc<SealManager>, Q) -> F,
    ) -> Result<Response<R>, Status>
    where
        R: Serialize + Send + 'static,
        F: Future<Output = Result<R, OperationError>> + Send + 'static,
    {
        let Some(operator) = request.extensions().get::<Peer<Operator>>().cloned() else {
            return Err(Status::unauthenticated(
                "the admin API requires an operator certificate",
            ));
        };
        let handling = handler(Arc::clone(&self.seals), request.into_inner());
        let calls = Arc::clone(&self.calls);
        let task = tokio::spawn(async move {
            let result = handling.await;
            let caller = &operator.identity.name;
            match &result {
                Ok(_) => tracing::info!(call = name, operator = %caller, "operator call"),
                Err(error) => {
                    tracing::info!(call = name, operator = %caller, %error, "operator call refused")
                }
            }
            let response = result.as_ref().map(|response| serde_json::json!(response));
            calls.add(name, operator, response.map_err(Clone::clone));
            result
        });
        let result = task
            .await
            .map_err(|_| Status::internal("the call was interrupted"))?;
        result.map(Response::new).map_err(|error| status(&error))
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

/// Expands to the body of one call.
macro_rules! body {
    (region_status, $service:expr, $request:ident) => {
        Ok(Response::new($service.report()))
    };
    (unseal, $service:expr, $request:ident) => {
        $service.run("Unseal", $request, unseal).await
    };
    (export_seals, $service:expr, $request:ident) => {
        $service.run("ExportSeals", $request, export_seals).await
    };
    (install_seals, $service:expr, $request:ident) => {
        $service.run("InstallSeals", $request, install_seals).await
    };
    ($other:ident, $service:expr, $request:ident) => {
        Err($service.sealed_error())
    };
}

macro_rules! calls {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        #[tonic::async_trait]
        impl Admin for SealedService {
            type CreateBackupStream = futures_util::stream::Empty<Result<v1::BackupPiece, Status>>;

            async fn create_backup(
                &self,
                _: Request<v1::CreateBackupRequest>,
            ) -> Result<Response<Self::CreateBackupStream>, Status> {
                Err(self.sealed_error())
            }

            $(
                async fn $method(
                    &self,
                    _request: Request<v1::$request>,
                ) -> Result<Response<v1::$response>, Status> {
                    body!($method, self, _request)
                }
            )+
        }
    };
}

kms_proto::every_admin_operation!(calls);
