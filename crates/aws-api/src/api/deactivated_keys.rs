//! Records correctly signed calls whose access key or account is deactivated. They show that a revoked secret
//! is still in use. The response is the same as for an unknown key, whether or not the signature is correct.

use super::{Arrival, AuthenticatedRequest, AwsApi, user_agent};
use crate::authenticate::Authenticator;
use crate::sigv4::{AuthHeaders, AwsService};
use crate::{request, sts};
use bytes::Bytes;
use http::request::Parts;
use http_body::Body;
use kms_authz::Action;
use kms_domain::KmsError;
use kms_iam::{Form, IamOperation, sts_operation};
use kms_platform::errors::OperationError;
use kms_service::call::CALL_DURATION_MAX;
use kms_service::{CallAction, ReadOnly};
use tokio::time::Instant;

impl AwsApi {
    /// Writes an audit record if the request is correctly signed with a deactivated key. Returns `None` if no
    /// record is written.
    pub(super) async fn record_deactivated_key<B>(
        &self,
        arrival: &Arrival<'_>,
        authenticator: &Authenticator,
        auth: &AuthHeaders,
        parts: &Parts,
        body: B,
    ) -> Option<()>
    where
        B: Body<Data = Bytes>,
    {
        let key = authenticator.find_deactivated_key(auth)?;
        let body = self
            .unauthenticated_bodies
            .read(&parts.headers, body)
            .await
            .ok()?;
        let known = authenticator
            .verify_caller(parts, body.bytes.clone(), auth, key)
            .ok()?;

        // A revoked secret must not be enough to flood the trail.
        let may_record = self.failed_tokens.allows_another(arrival.from.ip());
        if !may_record {
            return None;
        }

        let headers = &known.signed.parts.headers;
        let incoming = AuthenticatedRequest {
            context: self.service.context(
                known.caller,
                (arrival.from, arrival.is_secure),
                user_agent(headers),
            ),
            request_id: arrival.request_id,
            deadline: Instant::now() + CALL_DURATION_MAX,
            timed_view: None,
            read_at: None,
            routing: None,
            forwarded_by: arrival.forwarded_by,
        };

        match auth.service {
            AwsService::Kms => {
                let operation = request::operation(headers).ok()?;
                self.refuse(incoming, operation, Form::default()).await;
            }
            AwsService::CloudTrail => {
                if request::cloudtrail_operation(headers)? != Action::LookupEvents.name() {
                    return None;
                }
                self.refuse(incoming, ReadOnly(Action::LookupEvents), Form::default())
                    .await;
            }
            AwsService::Iam | AwsService::Sts => {
                let parsed =
                    request::parameters(auth.service, known.signed.parts, &known.signed.body).ok()?;
                let form = Form::new(parsed.parameters);
                if auth.service == AwsService::Iam {
                    self.refuse(incoming, IamOperation::named(&parsed.action)?, form)
                        .await;
                } else if parsed.action == sts::GET_CALLER_IDENTITY {
                    self.refuse(incoming, ReadOnly(Action::GetCallerIdentity), form)
                        .await;
                } else {
                    self.refuse(incoming, sts_operation(&parsed.action)?, form).await;
                }
            }
        }
        Some(())
    }

    async fn refuse(&self, incoming: AuthenticatedRequest<'_>, action: impl CallAction, form: Form) {
        let refuse = async |_, _| Err::<(), OperationError>(KmsError::AccessKeyEnded.into());
        drop(
            self.service
                .handle(incoming.call(action, None), Ok(form), refuse)
                .await,
        );
    }
}
