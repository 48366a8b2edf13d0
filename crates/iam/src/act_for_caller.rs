//! ActForCaller, which lets a service use keys on behalf of its own caller.
//!
//! The service presents the request that the caller signed. It receives credentials for that caller, which
//! expire 15 minutes after the request was signed.

use crate::sessions::{StsOperation, issue};
use crate::{Form, ResponseValue};
use kms_authz::{Caller, Context, InheritedAttributes, Issuer, Session, Via};
use kms_crypto::SecretBytes;
use kms_domain::model::identity::{AccessKeyStatus, IdentityId};
use kms_domain::vocabulary::{AccessKeyId, AccountId, Timestamp};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use kms_service::service_keys::ensure_service_key;
use kms_service::{Call, Service, sessions};

/// The operation's name.
pub(crate) const ACT_FOR_CALLER: &str = "ActForCaller";

/// How long after signing a caller's request is accepted, and how far its clock may be ahead, in
/// milliseconds.
const FRESH_MS: u64 = 15 * 60 * 1_000;
const AHEAD_MS: u64 = 5 * 60 * 1_000;

const SOURCE_ARN_BYTES_MAX: usize = 2_048;

/// The unverified signer, scope and time of a presented request.
pub struct SignatureClaims<'a> {
    /// The access key named in the credential.
    pub access_key: AccessKeyId,
    /// The session token, if the access key is temporary.
    pub token: Option<&'a str>,
    /// The region in the credential scope.
    pub region: &'a str,
    /// The service in the credential scope.
    pub service: &'a str,
    /// The time of signing.
    pub signed_at: jiff::Timestamp,
}

/// A request that a caller signed for a service. The protocol supplies its format and its verifier.
pub trait SignedRequest<'a>: Sized {
    /// Parses a request. Returns `None` if it is malformed or unsigned.
    fn read(text: &'a str) -> Option<Self>;

    /// Returns the signer, the scope and the time that the request claims.
    fn claims(&self) -> &SignatureClaims<'a>;

    /// Whether the request was signed with `secret`.
    fn is_signed_with(&self, secret: &SecretBytes) -> bool;
}

/// Issues credentials with which a service acts for a caller. With `WithKey`, also creates the service's AWS
/// managed key in the caller's account if it is missing.
///
/// # Errors
/// If the calling principal is not a configured service, or the request that it presents is not valid.
pub(crate) async fn act_for_caller<'a, R: SignedRequest<'a>>(
    service: &Service,
    call: &Call<StsOperation>,
    form: &'a Form,
) -> Result<ResponseValue, OperationError> {
    let request = form.required("SignedRequest")?;
    let presented = R::read(request).ok_or_else(invalid_signed_request)?;
    let request = presented.claims();
    let source_arn = source_arn(form)?;
    let source_account = source_account(form)?;

    let begin = |authorizer: &Authorizer<'_, StsOperation>| {
        let allowed = authorizer.caller()?;
        let state = allowed.state();
        let name = service_name_of(service, &call.context.caller, state)?;

        check_scope_and_age(service, request, &name, call.context.time)?;
        let (signer, secret) = claimed_signer(service, state, request, call.context.time)?;
        if !presented.is_signed_with(&secret) {
            return Err(invalid_signed_request());
        }

        let until = u64::try_from(request.signed_at.as_millisecond()).unwrap_or(0) + FRESH_MS;
        let via = Via {
            service: name.clone(),
            source_arn: source_arn.map(str::to_owned),
            source_account: source_account.map(str::to_owned),
        };
        let mut session = Session {
            id: AccessKeyId::temporary(service.keyring.random_bytes()),
            via: Some(via),
            expires_at: signer.expires_at.min(Timestamp(until)),
            ..signer
        };
        // Blocking the service also ends the session.
        session.inherited.add_origin(state, &call.context.caller);
        check_signer_is_active(authorizer, call, &session)?;

        let used = match request.token {
            None => IdentityId::AccessKey(request.access_key),
            Some(_) => IdentityId::IamResource(session.of),
        };
        service.record_use(used, &name);

        let account = session.principal.account();
        let token_chars_min = 0;
        let answer = issue(service, state, &session, token_chars_min)?
            .response
            .with("CallerArn", session.principal.to_string())
            .with("CallerAccount", account.to_string());
        Ok((answer, name, account))
    };

    let (answer, name, account) = service.read(call, begin).await?;
    if form.flag("WithKey")? {
        ensure_service_key(service, call, &name, account).await?;
    }
    Ok(answer)
}

fn source_arn(form: &Form) -> Result<Option<&str>, OperationError> {
    let source_arn = form.get("SourceArn");
    if source_arn.is_some_and(|arn| arn.len() > SOURCE_ARN_BYTES_MAX || !arn.starts_with("arn:")) {
        return Err(KmsError::Validation("SourceArn must be an ARN of at most 2048 bytes".into()).into());
    }
    Ok(source_arn)
}

fn source_account(form: &Form) -> Result<Option<&str>, OperationError> {
    let source_account = form.get("SourceAccount");
    if source_account.is_some_and(|account| account.parse::<AccountId>().is_err()) {
        return Err(KmsError::Validation("SourceAccount must have 12 digits".into()).into());
    }
    Ok(source_account)
}

/// Rejects a request unless it claims a fresh signature for the service `name` in this region.
fn check_scope_and_age(
    service: &Service,
    request: &SignatureClaims<'_>,
    name: &str,
    now: Timestamp,
) -> Result<(), OperationError> {
    let matches_request = request.service == name && request.region == service.region.as_str();
    let age_ms = i128::from(now.0) - i128::from(request.signed_at.as_millisecond());
    let is_fresh = (-i128::from(AHEAD_MS)..i128::from(FRESH_MS)).contains(&age_ms);
    if !matches_request || !is_fresh {
        return Err(invalid_signed_request());
    }
    Ok(())
}

/// Rejects a session whose principal is blocked or deleted.
fn check_signer_is_active(
    authorizer: &Authorizer<'_, StsOperation>,
    call: &Call<StsOperation>,
    session: &Session,
) -> Result<(), OperationError> {
    let as_caller = Context {
        caller: Caller::Session(session.clone().into()),
        ..call.context.clone()
    };
    authorizer
        .with_call_context(&as_caller)
        .caller()
        .map_err(|_| invalid_signed_request())?;
    Ok(())
}

/// The single error for every defect of a presented request, so that it reveals nothing about the signer.
fn invalid_signed_request() -> OperationError {
    let text = "SignedRequest must be a request that an active caller signed for this service and region \
                within the last 15 minutes.";
    KmsError::AccessDenied(text.into()).into()
}

/// Returns the service name that the node's configuration assigns to `caller`.
fn service_name_of(service: &Service, caller: &Caller, state: &State) -> Result<String, OperationError> {
    let arn = match caller {
        Caller::Session(session) if session.via.is_none() => {
            state.iam_resource(&session.of).map(|row| row.arn())
        }
        Caller::AccessKey { principal, .. } => Some(principal.arn().to_owned()),
        _ => None,
    };
    let named = service
        .services
        .iter()
        .find(|(_, known)| Some(*known) == arn.as_ref());
    named.map(|(name, _)| name.clone()).ok_or_else(|| {
        let text =
            "Only a service listed under [services] in the nodes' configuration can call ActForCaller.";
        KmsError::AccessDenied(text.into()).into()
    })
}

/// Returns a session for the principal that the request names as its signer, and the secret with which to
/// verify the signature.
fn claimed_signer(
    service: &Service,
    state: &State,
    request: &SignatureClaims<'_>,
    now: Timestamp,
) -> Result<(Session, SecretBytes), OperationError> {
    let id = request.access_key;
    if let Some(token) = request.token {
        // A guest session is not accepted, because the new session would not have its limits.
        let (session, secret) = sessions::verify_token(&service.keyring, state, (id, token), now, &[])
            .map_err(|_| invalid_signed_request())?;
        // Credentials that a service obtained with ActForCaller cannot be delegated again.
        return match session.via {
            None => Ok((session, secret)),
            Some(_) => Err(invalid_signed_request()),
        };
    }
    let row = state
        .access_key(&id)
        .filter(|row| row.status == AccessKeyStatus::Active);
    let row = row.ok_or_else(invalid_signed_request)?;
    let secret = service.keyring.unwrap_access_key_secret(state, row)?;
    let session = Session {
        id,
        principal: state.principal_of(row),
        of: row.user.ok_or_else(invalid_signed_request)?,
        name: String::new(),
        policies: Vec::new(),
        managed_policies: Vec::new(),
        inherited: InheritedAttributes {
            origins: vec![IdentityId::AccessKey(id)],
            ..InheritedAttributes::default()
        },
        tags: Default::default(),
        federated: None,
        via: None,
        issuer: Issuer::ThisRegion,
        issued_at: now,
        expires_at: Timestamp(u64::MAX),
    };
    Ok((session, secret))
}
