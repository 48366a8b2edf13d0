//! GetCallerIdentity of AWS STS.

use kms_authz::Caller;
use kms_domain::vocabulary::Principal;
use kms_platform::errors::OperationError;
use kms_service::audit::AuditPayload;
use kms_service::call::Call;
use kms_service::{ReadOnly, Service};
use serde_json::value::RawValue;

/// The result of GetCallerIdentity.
#[derive(Debug)]
pub struct CallerIdentity {
    /// The caller's account and ARN.
    pub principal: Principal,
    /// The unique id of the IAM user or role, if the caller has one. For a role session, `:SESSION_NAME` is
    /// appended.
    pub id: Option<String>,
}

/// Returns the caller's identity.
pub async fn get_caller_identity(
    service: &Service,
    call: &Call<ReadOnly>,
) -> Result<CallerIdentity, OperationError> {
    service
        .read(call, |authorizer| {
            let allowed = authorizer.caller()?;
            let caller = &allowed.ruling().caller;
            let id = match caller {
                Caller::AccessKey { id, .. } => {
                    let user = allowed.state().access_key(id).and_then(|key| key.user);
                    user.map(|user| user.to_string())
                }
                Caller::Session(session) if session.name.is_empty() => Some(session.of.to_string()),
                Caller::Session(session) => Some(format!("{}:{}", session.of, session.name)),
                Caller::WebIdentity(_)
                | Caller::Administrator(_)
                | Caller::Operator(_)
                | Caller::KmipClient { .. }
                | Caller::ProxyStore { .. } => None,
            };
            Ok(CallerIdentity {
                principal: caller.principal().clone(),
                id,
            })
        })
        .await
}

impl AuditPayload for CallerIdentity {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        None
    }
}
