//! The STS operations that start sessions: AssumeRole, AssumeRoleWithWebIdentity and GetSessionToken.

mod parameters;
mod request;

pub use parameters::{check_sts_parameters, role_arn};
pub use request::SessionRequest;

use crate::act_for_caller::{ACT_FOR_CALLER, act_for_caller};
use crate::attached_policies::policy_with_arn;
use crate::editing::no_policy;
use crate::{Form, ResponseValue, SignedRequest};
use kms_authz::key_policy::{find_principal, read_policy};
use kms_authz::{Action, Caller, InheritedAttributes, Issuer, Parameter, Parameters, Session};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::rules::validation::tags_from_list;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AccessKeyId, IamId, IamKind, Timestamp};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_policy::{Kind, counted_length};
use kms_service::authorization::Authorizer;
use kms_service::sessions::{SESSION_SECONDS_MAX, TOKEN_CHARS_MAX, credentials};
use kms_service::{Call, CallAction, Service};
use parameters::{SOURCE_IDENTITY_CHARS, check_name, minimum_token_size, session_name};

/// The most characters in a session policy.
const POLICY_CHARS_MAX: usize = 2_048;
/// The minimum and the default duration of a role session, in seconds. The default is also the limit for role
/// chaining.
const ROLE_SECONDS: (u32, u32) = (900, 3_600);
/// The longest role session, in seconds, whatever the role allows.
const ROLE_SECONDS_MAX: u32 = 43_200;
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

async fn assume_role(
    service: &Service,
    call: &Call<StsOperation>,
    form: &Form,
    mut tags: Tags,
) -> Result<ResponseValue, OperationError> {
    let (arn, name) = (role_arn(form)?, session_name(form, &call.context.caller)?);
    let token_chars_min = minimum_token_size(form)?;
    let chained = match &call.context.caller {
        Caller::Session(session) if session.of.kind() == IamKind::Role => Some(&**session),
        _ => None,
    };
    let inherited = inherited_attributes(form, &mut tags, chained)?;
    let seconds = form.number(
        "DurationSeconds",
        (ROLE_SECONDS.0, ROLE_SECONDS_MAX),
        ROLE_SECONDS.1,
    )?;
    let own_policy = session_policy(form)?;
    let mut parameters = Parameters::default();
    parameters.add("sts:rolesessionname", Parameter::One(name.to_owned().into()));
    if let Some(id) = form.get("ExternalId").filter(|id| !id.is_empty()) {
        parameters.add("sts:externalid", Parameter::One(id.to_owned().into()));
    }
    if let Some(identity) = &inherited.source_identity {
        parameters.add("sts:sourceidentity", Parameter::One(identity.clone().into()));
    }
    if !inherited.tag_keys.is_empty() {
        parameters.add(
            "sts:transitivetagkeys",
            Parameter::Many(inherited.tag_keys.clone()),
        );
    }
    let id = AccessKeyId::temporary(service.keyring.random_bytes());
    let begin = |authorizer: &Authorizer<'_, StsOperation>| {
        let authorizer = authorizer.with_tags(&tags);
        let authorizer = authorizer.with_parameters(&parameters);
        let allowed = authorizer.role(arn)?;
        if !tags.is_empty() {
            authorizer.for_action(Action::Sts("TagSession")).role(arn)?;
        }
        if inherited.source_identity.is_some() {
            authorizer
                .for_action(Action::Sts("SetSourceIdentity"))
                .role(arn)?;
        }
        let state = allowed.state();
        let role = find_principal(state, arn).filter(|row| row.kind() == IamKind::Role);
        let role = role.ok_or_else(|| KmsError::AccessDenied("The role does not exist.".into()))?;
        if chained.is_some() && seconds > ROLE_SECONDS.1 {
            let text = "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining.";
            return Err(KmsError::Validation(text.into()).into());
        }
        if seconds > role.session_seconds_max {
            let text = "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.";
            return Err(KmsError::Validation(text.into()).into());
        }
        let mut inherited = inherited.clone();
        inherited.add_origin(state, &call.context.caller);
        let principal = role.session_arn(name);
        let session = Session {
            id,
            principal: principal
                .parse()
                .map_err(|_| KmsError::Internal("cannot build the session's ARN".into()))?,
            of: role.id,
            name: name.to_owned(),
            policies: own_policy.iter().cloned().collect(),
            managed_policies: managed_policies(state, role, form)?,
            tags: tags.clone(),
            inherited,
            federated: match &call.context.caller {
                Caller::WebIdentity(identity) => Some(identity.federated()),
                _ => None,
            },
            via: None,
            issuer: Issuer::ThisRegion,
            issued_at: call.context.time,
            expires_at: call.context.time.plus_ms(u64::from(seconds) * 1_000),
        };
        service.record_use(IdentityId::IamResource(role.id), "sts");
        let role_user =
            ResponseValue::one("AssumedRoleId", format!("{}:{name}", role.id)).with("Arn", principal);
        let issued = issue(service, state, &session, token_chars_min)?;
        let mut answer = issued.response.with("PackedPolicySize", issued.token_percent);
        if let Some(identity) = session.inherited.source_identity {
            answer = answer.with("SourceIdentity", identity);
        }
        Ok(answer.with("AssumedRoleUser", role_user))
    };
    service.read(call, begin).await
}

/// Returns the attributes that a new session passes on in role chaining: its transitive tag keys, source
/// identity and origins.
///
/// The attributes of the calling session, `chained`, are inherited and cannot be overridden. Its transitive
/// tags are added to `tags`.
fn inherited_attributes(
    form: &Form,
    tags: &mut Tags,
    chained: Option<&Session>,
) -> Result<InheritedAttributes, OperationError> {
    let refused = |text: &str| OperationError::InvalidParameterValue(text.into());
    let keys: Vec<_> = tags.keys().map(|own| (own.to_lowercase(), own)).collect();
    let own = |name: &str| {
        let lower_case = name.to_lowercase();
        keys.iter()
            .find(|(own, _)| *own == lower_case)
            .map(|(_, own)| *own)
    };
    let mut inherited = chained.map(|before| before.inherited.clone()).unwrap_or_default();
    if inherited.tag_keys.iter().any(|name| own(name).is_some()) {
        return Err(refused(
            "One of the specified transitive tag keys can't be set because it conflicts with a transitive tag key \
             from the calling session.",
        ));
    }
    let before = chained.into_iter().flat_map(|before| before.tags.clone());
    let inherited_tags: Tags = before
        .filter(|(name, _)| inherited.tag_keys.contains(name))
        .collect();
    for name in form.list("TransitiveTagKeys") {
        let name = own(name).ok_or_else(|| {
            refused("The specified transitive tag key must be included in the requested tags.")
        })?;
        inherited.tag_keys.push(name.clone());
    }
    tags.extend(inherited_tags);
    if let Some(given) = form.get("SourceIdentity") {
        check_name("sourceIdentity", given, SOURCE_IDENTITY_CHARS)?;
        if inherited.source_identity.get_or_insert_with(|| given.to_owned()) != given {
            return Err(KmsError::Validation(
                "SourceIdentity must match the source identity of the calling session.".into(),
            )
            .into());
        }
    }
    Ok(inherited)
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

fn session_policy(form: &Form) -> Result<Option<PolicyText>, OperationError> {
    let Some(text) = form.get("Policy") else {
        return Ok(None);
    };
    read_policy(text, Kind::Identity)?;
    if counted_length(text) > POLICY_CHARS_MAX {
        return Err(OperationError::SessionTooLarge);
    }
    Ok(Some(text.into()))
}

/// Resolves the managed session policies in `PolicyArns`.
fn managed_policies(state: &State, role: &IamResource, form: &Form) -> Result<Vec<IamId>, OperationError> {
    let named = form.structures("PolicyArns").map(|named| {
        let arn = named.get("arn").unwrap_or_default();
        policy_with_arn(state, role.account, arn).ok_or_else(|| no_policy(arn))
    });
    named.collect()
}
