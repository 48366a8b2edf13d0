//! Validation of STS parameters. Where AWS's error message is known, it is used.

use crate::Form;
use kms_authz::Caller;
use kms_domain::KmsError;
use kms_platform::errors::{OperationError, TokenError};
use kms_service::validation::{ECHO_CHARS_MAX, constraint, text_within};

const ROLE_ARN_CHARS: (usize, usize) = (20, 2_048);
const SESSION_NAME_CHARS: (usize, usize) = (2, 64);
pub(super) const SOURCE_IDENTITY_CHARS: (usize, usize) = (2, 256);

const MINIMUM_TOKEN_SIZE: &str = "MinimumSessionTokenSize";
const MINIMUM_TOKEN_SIZE_MAX: usize = 4_096;

/// The parameters that an operation reads. `N` stands for the position in a list.
fn parameters_of(operation: &str) -> &'static [&'static str] {
    match operation {
        "AssumeRole" => &[
            "DurationSeconds",
            "ExternalId",
            MINIMUM_TOKEN_SIZE,
            "Policy",
            "PolicyArns.member.N.arn",
            "RoleArn",
            "RoleSessionName",
            "SourceIdentity",
            "Tags.member.N.Key",
            "Tags.member.N.Value",
            "TransitiveTagKeys.member.N",
        ],
        "AssumeRoleWithWebIdentity" => &[
            "DurationSeconds",
            MINIMUM_TOKEN_SIZE,
            "Policy",
            "PolicyArns.member.N.arn",
            "RoleArn",
            "RoleSessionName",
            "WebIdentityToken",
        ],
        "GetSessionToken" => &["DurationSeconds", MINIMUM_TOKEN_SIZE],
        "ActForCaller" => &["SignedRequest", "SourceAccount", "SourceArn", "WithKey"],
        _ => &[],
    }
}

/// Rejects every parameter that an STS operation would not act on. Empty values pass, because that is how
/// SDKs send an empty list.
///
/// # Errors
/// A validation error that names the first such parameter.
pub fn check_sts_parameters(operation: &str, form: &Form) -> Result<(), OperationError> {
    form.check_lists()?;
    let is_read = |name: &str| {
        let is_position = |part: &str| part.parse::<usize>().is_ok();
        let parts: Vec<_> = name
            .split('.')
            .map(|part| if is_position(part) { "N" } else { part })
            .collect();
        parameters_of(operation).contains(&parts.join(".").as_str())
    };
    let mut given = form.parameters().iter();
    let Some((name, _)) = given.find(|(name, value)| !value.is_empty() && !is_read(name)) else {
        return Ok(());
    };
    let text = match name.split('.').next().unwrap_or_default() {
        "SerialNumber" | "TokenCode" => {
            "Multi-factor authentication (MFA) is not supported. Omit SerialNumber and TokenCode.".to_owned()
        }
        "ProvidedContexts" => {
            "Trusted context assertions are not supported. Omit ProvidedContexts.".to_owned()
        }
        "ProviderId" => "Only OpenID Connect tokens are supported. Omit ProviderId.".to_owned(),
        _ => format!("{} is not a parameter of {operation}.", echo(name)),
    };
    Err(KmsError::Validation(text).into())
}

/// Reads `RoleArn`. Like AWS, this checks only the general form of an ARN: a well-formed ARN that names no
/// role is denied later, so that callers cannot discover which roles exist.
///
/// # Errors
/// A validation error if it is missing or malformed.
pub fn role_arn(form: &Form) -> Result<&str, OperationError> {
    let arn = form.required("RoleArn")?;
    text_within("roleArn", arn, ROLE_ARN_CHARS.0, ROLE_ARN_CHARS.1)?;
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", partition, service, _, _, resource] if ![partition, service, resource].contains(&"") => {
            Ok(arn)
        }
        _ => Err(KmsError::Validation(format!("{} is invalid", echo(arn))).into()),
    }
}

/// Reads `RoleSessionName`. If the caller's token names the session, the parameter may only repeat that name.
pub(super) fn session_name<'a>(form: &'a Form, caller: &'a Caller) -> Result<&'a str, OperationError> {
    let check = |name| check_name("roleSessionName", name, SESSION_NAME_CHARS);
    if let Caller::WebIdentity(identity) = caller
        && let Some(name) = identity.session_name.as_deref()
    {
        if check(name).is_err() {
            let text = "The token's role_session_name claim is not a valid session name";
            return Err(TokenError::Invalid(text.into()).into());
        }
        if form.get("RoleSessionName").is_some_and(|given| given != name) {
            let text = "RoleSessionName must match the token's role_session_name claim.";
            return Err(KmsError::Validation(text.into()).into());
        }
        return Ok(name);
    }
    let name = form.required("RoleSessionName")?;
    check(name)?;
    Ok(name)
}

/// Checks a session name or a source identity.
pub(super) fn check_name(member: &str, name: &str, (min, max): (usize, usize)) -> Result<(), KmsError> {
    if !name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte))
    {
        return Err(constraint(
            member,
            name,
            r"Member must satisfy regular expression pattern: [\w+=,.@-]*",
        ));
    }
    text_within(member, name, min, max)
}

/// Reads the size, in characters, to which the session token must be padded.
pub(super) fn minimum_token_size(form: &Form) -> Result<usize, KmsError> {
    let Some(text) = form.parameters().get(MINIMUM_TOKEN_SIZE) else {
        return Ok(0);
    };
    let size = text.parse().ok().filter(|size| *size <= MINIMUM_TOKEN_SIZE_MAX);
    size.ok_or_else(|| {
        let range = format!("Member must have value between 0 and {MINIMUM_TOKEN_SIZE_MAX}");
        constraint("minimumSessionTokenSize", text, &range)
    })
}

fn echo(text: &str) -> String {
    text.chars().take(ECHO_CHARS_MAX).collect()
}
