//! AssumeRoleWithWebIdentity, the only request without a signature. A provider's token identifies the caller.

use super::{AwsApi, user_agent};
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
use kms_iam::{Form, SessionRequest, WITH_WEB_IDENTITY, begin_session, check_sts_parameters, role_arn};
use kms_platform::errors::OperationError;
use kms_platform::http::SecretBuffer;
use kms_service::Call;
use kms_service::call::CALL_DURATION_MAX;
use kms_service::operation_metrics::count_rejection;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::Instant;

impl AwsApi {
    /// Handles an unsigned STS request.
    ///
    /// # Errors
    /// If it is for another operation, the token is invalid, or the role does not trust the token's identity.
    pub(super) async fn assume_with_web_identity<B>(
        &self,
        (request_id, from): (&str, SocketAddr),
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
        let form = Form::new(parsed.parameters);
        let count = |error: &OperationError| count_rejection(WITH_WEB_IDENTITY, error);
        let parse = || {
            check_sts_parameters(WITH_WEB_IDENTITY.0, &form)?;
            let role = role_arn(&form)?.to_owned();
            let account = account_of(&role)?;
            let token = UnverifiedToken::parse(form.required("WebIdentityToken")?)?;
            Ok((role, account, token))
        };
        let (role, account, token) = parse().inspect_err(count)?;
        let assume = async {
            let deadline = Instant::now() + CALL_DURATION_MAX;
            // The provider's client ids and keys may have changed while this region was down.
            self.service.await_ready(deadline).await.inspect_err(count)?;
            let identity = self
                .web_identities
                .verify_token(token, account, &role, deadline)
                .await
                .inspect_err(count)?;
            let caller = Caller::WebIdentity(Arc::new(identity));
            let request = SessionRequest::new(WITH_WEB_IDENTITY.0, form, &caller);
            let context = self
                .service
                .context(caller, (from, self.is_secure), user_agent(&parts.headers));
            let mut call = Call::new(WITH_WEB_IDENTITY, context, None, deadline);
            call.response_id = Some(request_id.to_owned());
            let begin = async |call: Arc<Call<_>>, request: SessionRequest| {
                begin_session::<PresentedRequest<'_>>(&self.service, &call, &request.form).await
            };
            self.service.handle(call, Ok(request), begin).await
        };
        let session = assume.await;
        if session.is_err() && !self.failed_tokens.allows_another(from.ip()) {
            tokio::time::sleep(REJECTION_DELAY).await;
        }
        let xml = query::response(AwsService::Sts, &parsed.action, &session?, request_id);
        Ok(SecretBuffer::from(xml).into())
    }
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
