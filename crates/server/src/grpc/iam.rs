//! `concord.kms.v1.Iam`: AWS IAM over gRPC. Requests use the query protocol's parameters, and responses are
//! JSON.

use super::metadata;
use crate::errors::{OperationError, status};
use crate::iam::{Form, Iam, IamOperation};
use crate::identity::Peer;
use crate::service::handler::handle_call;
use crate::service::{Call, Service};
use kms_domain::KmsError;
use kms_domain::vocabulary::Principal;
use kms_proto::kms::v1;
use kms_proto::kms::v1::iam_server::Iam as IamCalls;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The gRPC IAM service of one node.
pub struct IamService {
    service: Arc<Service>,
}

impl IamService {
    /// Creates the gRPC service on top of the node's operations.
    pub fn new(service: Arc<Service>) -> Self {
        Self { service }
    }

    fn begin(&self, request: &Request<v1::IamRequest>) -> Result<Call<IamOperation>, OperationError> {
        let peer = request.extensions().get::<Peer<Principal>>().ok_or_else(|| {
            KmsError::AccessDenied("the caller has no client certificate that identifies an account".into())
        })?;
        let name = &request.get_ref().action;
        let operation = IamOperation::named(name).ok_or_else(|| {
            let name: String = name.chars().take(64).collect();
            KmsError::UnsupportedOperation(format!(
                "{name:?} is not an IAM operation that this service supports."
            ))
        })?;
        let headers = request.metadata().as_ref();
        metadata::call(&self.service, operation, peer.clone(), headers)
    }
}

#[tonic::async_trait]
impl IamCalls for IamService {
    async fn call(&self, request: Request<v1::IamRequest>) -> Result<Response<v1::IamResponse>, Status> {
        let call = self.begin(&request);
        let form = Form::new(request.into_inner().parameters);
        let form = form.check_names().map(|()| form);
        let execute = async |call, form| Iam::execute(Arc::clone(&self.service), call, form).await;
        let output = handle_call(&self.service.audit, call, form, execute).await;
        let output = output.map_err(|error| status(&error))?;
        let json = output.to_json().to_string();
        Ok(Response::new(v1::IamResponse { json }))
    }
}
