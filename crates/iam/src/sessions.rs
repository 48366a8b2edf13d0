//! The STS operations that start sessions: AssumeRole, AssumeRoleWithWebIdentity and GetSessionToken.

mod assume_role;
mod parameters;
mod request;

pub use parameters::{check_sts_parameters, role_arn};
pub use request::SessionRequest;

use crate::act_for_caller::{ACT_FOR_CALLER, act_for_caller};
use crate::{Form, ResponseValue, SignedRequest};
use assume_role::assume_role;
use kms_authz::{Action, Caller, InheritedAttributes, Issuer, Session};
use kms_domain::rules::validation::tags_from_list;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AccessKeyId, Timestamp};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use kms_service::sessions::{SESSION_SECONDS_MAX, TOKEN_CHARS_MAX, credentials};
use kms_service::{Call, CallAction, Service};
use parameters::minimum_token_size;

/// The range of a GetSessionToken session's duration, in seconds.
const USER_SECONDS: (u32, u32) = (900, SESSION_SECONDS_MAX);
const USER_SECONDS_DEFAULT: u32 = 43_200;

/// An STS operation that starts a session.
#[derive(Debug, Clone, Copy)]
pub struct StsOperation(pub &'static str);

impl From<StsOperation> for Action {
    fn from(operation: StsOperation) -> Self {
        Self::Sts(operation.0)
    }
}

impl CallAction for StsOperation {
    fn is_change(self) -> bool {
        // Acting for a caller may create a key.
        self.0 == ACT_FOR_CALLER
    }
}

/// The operation whose caller is authenticated by a provider's token instead of a signature.
pub const WITH_WEB_IDENTITY: StsOperation = StsOperation("AssumeRoleWithWebIdentity");

/// The operations that start a session and require a signature.
pub(crate) const SIGNED: [&str; 3] = ["AssumeRole", "GetSessionToken", ACT_FOR_CALLER];

/// Returns the signed operation with this name.
pub fn sts_operation(name: &str) -> Option<StsOperation> {
    SIGNED.into_iter().find(|known| *known == name).map(StsOperation)
}

/// Runs an STS operation that starts a session. `R` is the format of the request that ActForCaller receives.
///
/// # Errors
/// If a parameter is invalid or the caller is not authorized.
pub async fn begin_session<'a, R: SignedRequest<'a>>(
    service: &Service,
    call: &Call<StsOperation>,
    form: &'a Form,
) -> Result<ResponseValue, OperationError> {
    check_sts_parameters(call.action.0, form)?;
    match (call.action.0, &call.context.caller) {
        (ACT_FOR_CALLER, _) => act_for_caller::<R>(service, call, form).await,
        ("GetSessionToken", _) => get_session_token(service, call, form).await,
        (_, Caller::WebIdentity(identity)) => {
            let tags: Vec<_> = identity.tags.clone().into_iter().collect();
            let response = assume_role(service, call, form, tags_from_list(&tags)?).await?;
            Ok(response
                .with("SubjectFromWebIdentityToken", identity.subject.as_str())
                .with("Provider", identity.provider.to_string())
                .with("Audience", identity.audience.as_str()))
        }
        _ => assume_role(service, call, form, requested_tags(form)?).await,
    }
}

/// The session tags of an AssumeRole request. STS reports bad tags under another code than IAM does.
fn requested_tags(form: &Form) -> Result<Tags, OperationError> {
    form.tags().map_err(|error| match error {
        OperationError::Kms(KmsError::Tag(text)) => OperationError::InvalidParameterValue(text.to_string()),
        other => other,
    })
}

/// Issues temporary credentials for the calling user. They are valid for every service except IAM.
async fn get_session_token(
    service: &Service,
    call: &Call<StsOperation>,
    form: &Form,
) -> Result<ResponseValue, OperationError> {
    let seconds = form.number("DurationSeconds", USER_SECONDS, USER_SECONDS_DEFAULT)?;
    let token_chars_min = minimum_token_size(form)?;
    let id = AccessKeyId::temporary(service.keyring.random_bytes());

    let begin = |authorizer: &Authorizer<'_, StsOperation>| {
        let allowed = authorizer.caller()?;
        let state = allowed.state();
        let user = match &call.context.caller {
            Caller::AccessKey { id, .. } => state.access_key(id).and_then(|key| key.user),
            _ => None,
        };
        let user = user.ok_or_else(|| {
            KmsError::AccessDenied("Cannot call GetSessionToken with session credentials".into())
        })?;

        let mut inherited = InheritedAttributes::default();
        inherited.add_origin(state, &call.context.caller);
        let session = Session {
            id,
            principal: call.principal().clone(),
            of: user,
            name: String::new(),
            policies: Vec::new(),
            managed_policies: Vec::new(),
            inherited,
            tags: Default::default(),
            federated: None,
            via: None,
            issuer: Issuer::ThisRegion,
            issued_at: call.context.time,
            expires_at: call.context.time.plus_ms(u64::from(seconds) * 1_000),
        };
        Ok(issue(service, state, &session, token_chars_min)?.response)
    };

    service.read(call, begin).await
}

/// The credentials of a new session.
pub(crate) struct Issued {
    /// The members that every response with credentials has.
    pub(crate) response: ResponseValue,
    /// The token's size, as a percentage of the largest allowed size.
    token_percent: usize,
}

pub(crate) fn issue(
    service: &Service,
    state: &State,
    session: &Session,
    token_chars_min: usize,
) -> Result<Issued, OperationError> {
    let created = credentials(
        &service.keyring,
        state,
        session,
        token_chars_min,
        &service.stand_in,
    )?;
    let token_chars = created.token.len();
    let token_percent = (token_chars * 100).div_ceil(TOKEN_CHARS_MAX);
    let credentials = ResponseValue::one("AccessKeyId", session.id.to_string())
        .with("SecretAccessKey", created.secret.as_str())
        .with("SessionToken", created.token)
        .with("Expiration", Timestamp(session.expires_at.0));
    let response = ResponseValue::one("Credentials", credentials)
        .with("SessionTokenUtilization", token_percent)
        .with("SessionTokenSize", token_chars);
    Ok(Issued {
        response,
        token_percent,
    })
}
