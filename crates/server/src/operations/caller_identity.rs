//! GetCallerIdentity, of STS: who the caller is.

use crate::errors::OperationError;
use crate::service::Service;
use crate::service::call::Call;
use kms_authz::{Action, Caller};
use kms_domain::vocabulary::Principal;

/// Who a caller is.
#[derive(Debug)]
pub struct CallerIdentity {
    /// Its account and ARN.
    pub principal: Principal,
    /// The unique id of the user or role, with the session's name behind, if it is one of IAM.
    pub id: Option<String>,
}

/// The one action of STS that there is.
#[derive(Debug, Clone, Copy)]
pub struct GetCallerIdentity;

impl From<GetCallerIdentity> for Action {
    fn from(_: GetCallerIdentity) -> Self {
        Self::GetCallerIdentity
    }
}

impl Service {
    /// The caller, as this region knows it.
    pub async fn get_caller_identity(
        &self,
        call: &Call<GetCallerIdentity>,
    ) -> Result<CallerIdentity, OperationError> {
        self.look(call, |authorizer| {
            let allowed = authorizer.caller()?;
            let caller = &allowed.ruling().caller;
            let id = match caller {
                Caller::AccessKey { id, .. } => {
                    let user = allowed.state().access_key(id).and_then(|key| key.user);
                    user.map(|user| user.to_string())
                }
                Caller::Session(session) if session.name.is_empty() => Some(session.of.to_string()),
                Caller::Session(session) => Some(format!("{}:{}", session.of, session.name)),
                Caller::WebIdentity(_) | Caller::Administrator(_) | Caller::Operator(_) => None,
            };
            Ok(CallerIdentity {
                principal: caller.principal().clone(),
                id,
            })
        })
        .await
    }
}
