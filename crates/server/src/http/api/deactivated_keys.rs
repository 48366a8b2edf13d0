//! Records correctly signed calls whose access key or account is deactivated. They show that a revoked secret
//! is still in use. The response is the same as for an unknown key, whether or not the signature is correct.

use super::{Arrived, AwsApi, user_agent};
use crate::errors::OperationError;
use crate::http::authenticate::Authenticator;
use crate::http::sigv4::{Claim, Scoped};
use crate::http::{request, sts};
use crate::iam::{Form, IamOperation, sts_operation};
use crate::service::answer::answer;
use crate::service::call::CALL_DURATION_MAX;
use bytes::Bytes;
use http::request::Parts;
use http_body::Body;
use kms_authz::Action;
use kms_domain::KmsError;
use std::net::SocketAddr;
use tokio::time::Instant;

impl AwsApi {
    /// Returns `None` if the request gets no record.
    pub(super) async fn record_deactivated_key<B>(
        &self,
        (request_id, from, is_secure): (&str, SocketAddr, bool),
        (authenticator, claim): (&Authenticator, &Claim),
        parts: Parts,
        body: B,
    ) -> Option<()>
    where
        B: Body<Data = Bytes>,
    {
        let key = authenticator.deactivated_key_of(claim)?;
        let body = self.bodies_of_strangers.read(&parts.headers, body).await.ok()?;
        let known = authenticator
            .caller_of(parts, body.bytes.clone(), claim, key)
            .await
            .ok()?;
        // A revoked secret must not be enough to flood the trail.
        if !self.failed_tokens.allows_another(from.ip(), Instant::now()) {
            return None;
        }
        let headers = &known.signed.parts.headers;
        let (action, form) = match claim.service {
            Scoped::Kms => (Action::Kms(request::operation(headers).ok()?), Form::default()),
            Scoped::CloudTrail => {
                request::cloudtrail_operation(headers).filter(|name| *name == Action::LookupEvents.name())?;
                (Action::LookupEvents, Form::default())
            }
            Scoped::Iam | Scoped::Sts => {
                let signed = &known.signed;
                let asked = request::parameters(claim.service, &signed.parts, &signed.body).ok()?;
                let action = match claim.service {
                    Scoped::Iam => IamOperation::named(&asked.action)?.into(),
                    _ if asked.action == sts::GET_CALLER_IDENTITY => Action::GetCallerIdentity,
                    _ => sts_operation(&asked.action)?.into(),
                };
                (action, Form::new(asked.parameters))
            }
        };
        let arrived = Arrived {
            context: self
                .service
                .context(known.caller, (from, is_secure), user_agent(headers)),
            request_id,
            deadline: Instant::now() + CALL_DURATION_MAX,
            seen: None,
        };
        let refuse = async |_, _| Err::<(), OperationError>(KmsError::AccessKeyEnded.into());
        drop(
            answer(
                &self.service.audit,
                Ok(arrived.call(action, None)),
                Ok(form),
                refuse,
            )
            .await,
        );
        Some(())
    }
}
