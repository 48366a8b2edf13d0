//! AssumeRoleWithWebIdentity, the only request without a signature. A provider's token identifies the caller.

use super::{Arrival, AwsApi, user_agent};
use crate::failed_tokens::REJECTION_DELAY;
use crate::refusal::Refusal;
use crate::sigv4::{AwsService, PresentedRequest};
use crate::{query, request};
use bytes::Bytes;
use http::request::Parts;
use http_body::Body;
use kms_authz::Caller;
use kms_domain::vocabulary::AccountId;
use kms_iam::web_identity::UnverifiedToken;
use kms_iam::{
    Form, ResponseValue, SessionRequest, WITH_WEB_IDENTITY, begin_session, check_sts_parameters, role_arn,
};
use kms_platform::errors::OperationError;
use kms_service::Call;
use kms_service::call::CALL_DURATION_MAX;
use kms_service::operation_metrics::count_rejection;
use kms_transport::http::SecretBuffer;
use std::sync::Arc;
use tokio::time::Instant;

/// A well-formed request whose token has not been verified.
struct UnverifiedRequest {
    form: Form,
    role: String,
    account: AccountId,
    token: UnverifiedToken,
}

impl UnverifiedRequest {
    fn parse(form: Form) -> Result<Self, OperationError> {
        check_sts_parameters(WITH_WEB_IDENTITY.0, &form)?;
        let role = role_arn(&form)?.to_owned();
        let account = account_of(&role)?;
        let token = UnverifiedToken::parse(form.required("WebIdentityToken")?)?;
        Ok(Self {
            form,
            role,
            account,
            token,
        })
    }
}

impl AwsApi {
    /// Handles an unsigned STS request.
    ///
    /// # Errors
    /// If it is for another operation, the token is invalid, or the role does not trust the token's identity.
    pub(super) async fn assume_with_web_identity<B>(
        &self,
        arrival: &Arrival<'_>,
        parts: &Parts,
        body: B,
    ) -> Result<Bytes, Refusal>
    where
        B: Body<Data = Bytes>,
    {
        request::check_method_and_uri(parts, AwsService::Sts)?;
        let body = self.unauthenticated_bodies.read(&parts.headers, body).await?;
        let parsed = request::parameters(AwsService::Sts, parts, &body.bytes)?;
        // Release the body's memory quota before any wait for a provider.
        drop(body);

        if parsed.action != WITH_WEB_IDENTITY.0 {
            return Err(Refusal::Unsigned);
        }
        let request = UnverifiedRequest::parse(Form::new(parsed.parameters)).inspect_err(count_error)?;

        let session = self.exchange_token(arrival, parts, request).await;
        if session.is_err() {
            let is_within_allowance = self.failed_tokens.allows_another(arrival.from.ip());
            if !is_within_allowance {
                tokio::time::sleep(REJECTION_DELAY).await;
            }
        }

        let xml = query::response(AwsService::Sts, &parsed.action, &session?, arrival.request_id);
        Ok(SecretBuffer::from(xml).into())
    }

    /// Verifies the token, and starts a session for the identity that it proves.
    async fn exchange_token(
        &self,
        arrival: &Arrival<'_>,
        parts: &Parts,
        request: UnverifiedRequest,
    ) -> Result<ResponseValue, OperationError> {
        let deadline = Instant::now() + CALL_DURATION_MAX;
        // The provider's client ids and keys may have changed while this region was down.
        self.service
            .await_ready(deadline)
            .await
            .inspect_err(count_error)?;
        let identity = self
            .web_identities
            .verify_token(request.token, request.account, &request.role, deadline)
            .await
            .inspect_err(count_error)?;

        let caller = Caller::WebIdentity(Arc::new(identity));
        let request = SessionRequest::new(WITH_WEB_IDENTITY.0, request.form, &caller);
        let context =
            self.service
                .context(caller, (arrival.from, self.is_secure), user_agent(&parts.headers));
        let mut call = Call::new(WITH_WEB_IDENTITY, context, None, deadline);
        call.response_id = Some(arrival.request_id.to_owned());

        let begin = async |call: Arc<Call<_>>, request: SessionRequest| {
            begin_session::<PresentedRequest<'_>>(&self.service, &call, &request.form).await
        };
        self.service.handle(call, Ok(request), begin).await
    }
}

/// Counts a request that fails before it becomes a call.
fn count_error(error: &OperationError) {
    count_rejection(WITH_WEB_IDENTITY, error);
}

/// Returns the account in a role's ARN. The token must come from one of that account's providers.
fn account_of(role: &str) -> Result<AccountId, OperationError> {
    let account = role.split(':').nth(4).and_then(|account| account.parse().ok());
    account.ok_or_else(|| {
        kms_domain::KmsError::Validation(
            "RoleArn must have the form arn:aws:iam::ACCOUNT:role/NAME".to_owned(),
        )
        .into()
    })
}
