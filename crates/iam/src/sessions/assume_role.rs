//! Starts a role session, for AssumeRole and AssumeRoleWithWebIdentity.

use super::parameters::{SOURCE_IDENTITY_CHARS, check_name, minimum_token_size, role_arn, session_name};
use super::{StsOperation, issue};
use crate::attached_policies::policy_with_arn;
use crate::editing::no_policy;
use crate::{Form, ResponseValue};
use kms_authz::key_policy::{find_principal, read_policy};
use kms_authz::{
    Action, Authorized, Caller, Context, InheritedAttributes, Issuer, Parameter, Parameters, Session,
};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AccessKeyId, IamId, IamKind};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_policy::{Kind, counted_length};
use kms_service::authorization::Authorizer;
use kms_service::{Call, Service};

/// The most characters in a session policy.
const POLICY_CHARS_MAX: usize = 2_048;
/// The minimum and the default duration of a role session, in seconds. The default is also the limit for role
/// chaining.
const ROLE_SECONDS: (u32, u32) = (900, 3_600);
/// The longest role session, in seconds, whatever the role allows.
const ROLE_SECONDS_MAX: u32 = 43_200;

/// Issues credentials for a session of the role that `form` names, with the session tags `tags`.
pub(super) async fn assume_role(
    service: &Service,
    call: &Call<StsOperation>,
    form: &Form,
    tags: Tags,
) -> Result<ResponseValue, OperationError> {
    let request = RoleRequest::parse(form, &call.context.caller, tags)?;
    let condition_keys = request.condition_keys();
    let id = AccessKeyId::temporary(service.keyring.random_bytes());

    let begin = |authorizer: &Authorizer<'_, StsOperation>| {
        let allowed = request.authorize(&authorizer.with_parameters(&condition_keys))?;
        let state = allowed.state();

        let role = find_principal(state, request.role_arn).filter(|row| row.kind() == IamKind::Role);
        let role = role.ok_or_else(|| KmsError::AccessDenied("The role does not exist.".into()))?;
        request.check_duration(role)?;

        let session_arn = role.session_arn(request.session_name);
        let session = request.new_session(state, &call.context, role, id, &session_arn)?;
        service.record_use(IdentityId::IamResource(role.id), "sts");
        issue_role_session(service, state, session, session_arn, request.token_chars_min)
    };

    service.read(call, begin).await
}

/// A request for a role session, after the checks that need no state.
struct RoleRequest<'a> {
    form: &'a Form,
    role_arn: &'a str,
    session_name: &'a str,
    token_chars_min: usize,
    /// Whether the caller is itself a role session.
    is_chained: bool,
    /// The requested tags, and the transitive tags of the calling session.
    tags: Tags,
    inherited: InheritedAttributes,
    seconds: u32,
    inline_policy: Option<PolicyText>,
}

impl<'a> RoleRequest<'a> {
    fn parse(form: &'a Form, caller: &'a Caller, mut tags: Tags) -> Result<Self, OperationError> {
        let role_arn = role_arn(form)?;
        let session_name = session_name(form, caller)?;
        let token_chars_min = minimum_token_size(form)?;

        let chained = match caller {
            Caller::Session(session) if session.of.kind() == IamKind::Role => Some(&**session),
            _ => None,
        };
        let inherited = inherited_attributes(form, &mut tags, chained)?;

        let seconds = form.number(
            "DurationSeconds",
            (ROLE_SECONDS.0, ROLE_SECONDS_MAX),
            ROLE_SECONDS.1,
        )?;
        let inline_policy = session_policy(form)?;

        Ok(Self {
            form,
            role_arn,
            session_name,
            token_chars_min,
            is_chained: chained.is_some(),
            tags,
            inherited,
            seconds,
            inline_policy,
        })
    }

    /// Returns the `sts:` condition keys that policies can test.
    fn condition_keys(&self) -> Parameters {
        let mut parameters = Parameters::default();
        parameters.add(
            "sts:rolesessionname",
            Parameter::One(self.session_name.to_owned().into()),
        );
        if let Some(id) = self.form.get("ExternalId").filter(|id| !id.is_empty()) {
            parameters.add("sts:externalid", Parameter::One(id.to_owned().into()));
        }
        if let Some(identity) = &self.inherited.source_identity {
            parameters.add("sts:sourceidentity", Parameter::One(identity.clone().into()));
        }
        if !self.inherited.tag_keys.is_empty() {
            parameters.add(
                "sts:transitivetagkeys",
                Parameter::Many(self.inherited.tag_keys.clone()),
            );
        }
        parameters
    }

    /// Authorizes the caller to assume the role. Tags and a source identity each need a further permission.
    fn authorize(&self, authorizer: &Authorizer<'_, StsOperation>) -> Result<Authorized, OperationError> {
        let authorizer = authorizer.with_tags(&self.tags);
        let allowed = authorizer.role(self.role_arn)?;

        if !self.tags.is_empty() {
            authorizer
                .for_action(Action::Sts("TagSession"))
                .role(self.role_arn)?;
        }
        if self.inherited.source_identity.is_some() {
            authorizer
                .for_action(Action::Sts("SetSourceIdentity"))
                .role(self.role_arn)?;
        }
        Ok(allowed)
    }

    fn check_duration(&self, role: &IamResource) -> Result<(), OperationError> {
        if self.is_chained && self.seconds > ROLE_SECONDS.1 {
            let text = "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining.";
            return Err(KmsError::Validation(text.into()).into());
        }
        if self.seconds > role.session_seconds_max {
            let text = "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.";
            return Err(KmsError::Validation(text.into()).into());
        }
        Ok(())
    }

    fn new_session(
        &self,
        state: &State,
        context: &Context,
        role: &IamResource,
        id: AccessKeyId,
        session_arn: &str,
    ) -> Result<Session, OperationError> {
        let mut inherited = self.inherited.clone();
        inherited.add_origin(state, &context.caller);

        Ok(Session {
            id,
            principal: session_arn
                .parse()
                .map_err(|_| KmsError::Internal("cannot build the session's ARN".into()))?,
            of: role.id,
            name: self.session_name.to_owned(),
            policies: self.inline_policy.iter().cloned().collect(),
            managed_policies: managed_policies(state, role, self.form)?,
            tags: self.tags.clone(),
            inherited,
            federated: match &context.caller {
                Caller::WebIdentity(identity) => Some(identity.federated()),
                _ => None,
            },
            via: None,
            issuer: Issuer::ThisRegion,
            issued_at: context.time,
            expires_at: context.time.plus_ms(u64::from(self.seconds) * 1_000),
        })
    }
}

/// Issues the session's credentials, and returns the response that carries them.
fn issue_role_session(
    service: &Service,
    state: &State,
    session: Session,
    session_arn: String,
    token_chars_min: usize,
) -> Result<ResponseValue, OperationError> {
    let issued = issue(service, state, &session, token_chars_min)?;

    let assumed_role_id = format!("{}:{}", session.of, session.name);
    let role_user = ResponseValue::one("AssumedRoleId", assumed_role_id).with("Arn", session_arn);
    let mut answer = issued.response.with("PackedPolicySize", issued.token_percent);
    if let Some(identity) = session.inherited.source_identity {
        answer = answer.with("SourceIdentity", identity);
    }
    Ok(answer.with("AssumedRoleUser", role_user))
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
        let source_identity = inherited.source_identity.get_or_insert_with(|| given.to_owned());
        if source_identity != given {
            return Err(KmsError::Validation(
                "SourceIdentity must match the source identity of the calling session.".into(),
            )
            .into());
        }
    }

    Ok(inherited)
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
