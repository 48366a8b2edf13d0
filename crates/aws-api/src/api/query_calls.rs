//! Runs authenticated requests of the query protocol: STS and IAM.

use super::{Arrival, AuthenticatedRequest, AwsApi, Outcome};
use crate::refusal::Refusal;
use crate::sigv4::{AuthHeaders, AwsService, PresentedRequest, Signed};
use crate::{home_region, query, request, sts};
use bytes::Bytes;
use http::HeaderValue;
use kms_authz::Action;
use kms_domain::KmsError;
use kms_iam::{
    Form, Iam, IamOperation, SessionRequest, begin_session, check_sts_parameters, get_caller_identity,
    sts_operation,
};
use kms_platform::errors::OperationError;
use kms_service::{Call, CallAction, ReadOnly, RequestId, UNKNOWN_OPERATION};
use kms_transport::http::SecretBuffer;
use std::sync::Arc;

/// Returns the action that an STS request names.
pub(super) fn sts_action(signed: &Signed<'_>) -> Action {
    let unknown = Action::Sts(UNKNOWN_OPERATION);
    match request::parameters(AwsService::Sts, signed.parts, &signed.body) {
        Ok(parsed) if parsed.action == sts::GET_CALLER_IDENTITY => Action::GetCallerIdentity,
        Ok(parsed) => sts_operation(&parsed.action).map_or(unknown, Action::from),
        Err(_) => unknown,
    }
}

impl AwsApi {
    /// Runs an STS operation and returns its XML response.
    pub(super) async fn call_sts(
        &self,
        incoming: AuthenticatedRequest<'_>,
        signed: &Signed<'_>,
    ) -> Result<Bytes, Refusal> {
        let parsed = match request::parameters(AwsService::Sts, signed.parts, &signed.body) {
            Ok(parsed) => parsed,
            Err(refusal) => {
                return Err(self
                    .reject_form(incoming, Action::Sts(UNKNOWN_OPERATION), refusal)
                    .await);
            }
        };

        let form = Form::new(parsed.parameters);
        if parsed.action == sts::GET_CALLER_IDENTITY {
            self.identify_caller(incoming, signed, form).await
        } else {
            self.start_session(incoming, &parsed.action, form).await
        }
    }

    /// Runs an STS operation that issues credentials.
    async fn start_session(
        &self,
        incoming: AuthenticatedRequest<'_>,
        action: &str,
        form: Form,
    ) -> Result<Bytes, Refusal> {
        let request_id = incoming.request_id;
        let operation =
            sts_operation(action).ok_or_else(|| query::unknown_action(AwsService::Sts, action.to_owned()))?;
        let request = SessionRequest::new(operation.0, form, &incoming.context.caller);
        let call = incoming.call(operation, None);

        if call.context.addressed_region.is_some() && operation.is_change() {
            let text = format!("A stand-in does not serve {}.", operation.0);
            return Err(self
                .service
                .reject(call, KmsError::UnsupportedOperation(text).into())
                .await
                .into());
        }

        let begin = async |call: Arc<Call<_>>, request: SessionRequest| {
            begin_session::<PresentedRequest<'_>>(&self.service, &call, &request.form).await
        };
        let session = self.service.handle(call, Ok(request), begin).await?;

        let xml = query::response(AwsService::Sts, action, &session, request_id);
        Ok(SecretBuffer::from(xml).into())
    }

    /// Runs GetCallerIdentity.
    async fn identify_caller(
        &self,
        incoming: AuthenticatedRequest<'_>,
        signed: &Signed<'_>,
        form: Form,
    ) -> Result<Bytes, Refusal> {
        let checked = check_sts_parameters(sts::GET_CALLER_IDENTITY, &form);
        drop(form);

        let request_id = incoming.request_id;
        let call = incoming.call(ReadOnly(Action::GetCallerIdentity), None);
        let execute = async |call: Arc<Call<_>>, ()| get_caller_identity(&self.service, &call).await;
        let caller = self.service.handle(call, checked, execute).await?;

        let identity = sts::caller_identity(&caller);
        let body = if sts::accepts_json(signed.parts) {
            sts::json_response(&identity, request_id)
        } else {
            query::response(AwsService::Sts, sts::GET_CALLER_IDENTITY, &identity, request_id)
        };
        Ok(body.into())
    }

    /// Runs an IAM operation, or forwards it to the account's home region.
    pub(super) async fn call_iam(
        &self,
        arrival: &Arrival<'_>,
        auth: &AuthHeaders,
        mut incoming: AuthenticatedRequest<'_>,
        signed: &Signed<'_>,
    ) -> Result<Outcome, Refusal> {
        let parsed = match request::parameters(AwsService::Iam, signed.parts, &signed.body) {
            Ok(parsed) => parsed,
            Err(refusal) => {
                return Err(self
                    .reject_form(incoming, Action::Iam(UNKNOWN_OPERATION), refusal)
                    .await);
            }
        };
        let request_id = incoming.request_id;
        let operation = IamOperation::named(&parsed.action)
            .ok_or_else(|| query::unknown_action(AwsService::Iam, parsed.action.clone()))?;

        let invocation = request::invocation_id(&signed.parts.headers);
        let invocation = match RequestId::from_header(invocation.map(HeaderValue::as_bytes)) {
            Ok(invocation) => invocation,
            Err(error) => {
                let call = incoming.call(operation, None);
                return Err(self.service.reject(call, error.into()).await.into());
            }
        };

        if operation.is_change() {
            incoming.timed_view = None;
            let account = incoming.context.caller.principal().account();
            let now = self.authenticator.clock().now();
            self.replays
                .admit(auth, account, invocation.as_ref().map(RequestId::as_str), now)?;
        }

        let call = incoming.call(operation, invocation);
        let home = home_region::destination(&self.authenticator.node().view().state, &call);
        if let Some((forwarder, home)) = arrival.forwarder.zip(home) {
            let origin = self.origin(arrival, &call.context, operation.into(), operation.is_change());
            return forwarder
                .forward_to_home(&self.authenticator, home, signed, &origin, call.deadline)
                .await
                .map(Outcome::Forwarded);
        }

        let execute = async |call, form| Iam::execute(Arc::clone(&self.service), call, form).await;
        let output = self
            .service
            .handle(call, Ok(Form::new(parsed.parameters)), execute)
            .await?;

        let body = if sts::is_from_kmsctl(signed.parts) {
            output.to_json().to_string()
        } else {
            query::response(AwsService::Iam, &parsed.action, &output, request_id)
        };
        // Zeroize the response after sending, because it may contain the secret of a new access key.
        Ok(Outcome::Local(SecretBuffer::from(body).into()))
    }

    /// Audits a form that cannot be decoded, and returns the error for the caller.
    async fn reject_form(
        &self,
        incoming: AuthenticatedRequest<'_>,
        action: Action,
        refusal: Refusal,
    ) -> Refusal {
        let Refusal::Serialization(text) = refusal else {
            return refusal;
        };
        let error = OperationError::Unreadable(text);
        self.service
            .reject(incoming.call(ReadOnly(action), None), error)
            .await
            .into()
    }
}
