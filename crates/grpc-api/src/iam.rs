//! `concord.kms.v1.Iam`: AWS IAM over gRPC. Requests use the query protocol's parameters, and responses are
//! JSON.

use crate::addressing::addressed_region;
use crate::new_call;
use http::HeaderMap;
use kms_authz::Action;
use kms_domain::KmsError;
use kms_domain::vocabulary::Principal;
use kms_iam::{Form, Iam, IamOperation};
use kms_platform::errors::OperationError;
use kms_platform::identity::Peer;
use kms_proto::kms::v1;
use kms_service::call::request_id;
use kms_service::secret_fields::ZeroizingResponse;
use kms_service::{ReadOnly, Service, UNKNOWN_OPERATION};
use std::sync::Arc;

/// The path of the service's only method.
pub(crate) const PATH: &str = "/concord.kms.v1.Iam/Call";

/// Runs the IAM operation that the request names.
pub(crate) async fn call(
    service: Arc<Service>,
    peer: Peer<Principal>,
    headers: HeaderMap,
    request: Result<v1::IamRequest, OperationError>,
) -> Result<ZeroizingResponse<v1::IamResponse>, OperationError> {
    let request = match request {
        Ok(request) => request,
        Err(error) => {
            let call = new_call(
                &service,
                ReadOnly(Action::Iam(UNKNOWN_OPERATION)),
                peer,
                None,
                &headers,
            );
            return Err(service.reject(call, error).await);
        }
    };

    let operation = IamOperation::named(&request.action).ok_or_else(|| {
        let name: String = request.action.chars().take(64).collect();
        KmsError::UnsupportedOperation(format!(
            "{name:?} is not an IAM operation that this service supports."
        ))
    })?;

    let form = Form::new(request.parameters);
    let mut form = form.check_names().map(|()| form);
    let request_id = request_id(&headers, &mut form);
    let mut call = new_call(&service, operation, peer, request_id, &headers);

    // Identities are the same in all regions, so the addressed region only adds its blocks.
    match addressed_region(&service, &headers) {
        Ok(addressed) => call.context.addressed_region = addressed,
        Err(error) => form = Err(error),
    }

    let execute = |call, form| Iam::execute(Arc::clone(&service), call, form);
    let output = service.handle(call, form, execute).await?;
    let json = output.to_json().to_string();
    Ok(ZeroizingResponse(v1::IamResponse { json }))
}
