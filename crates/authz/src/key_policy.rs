//! Converts key policies between their submitted, stored and displayed forms.
//!
//! A stored policy refers to users and roles by unique id, so that a user recreated under the same name
//! inherits no permissions. The displayed form has ARNs again.

use kms_domain::model::iam::IamResource;
use kms_domain::vocabulary::{AccountId, IamKind};
use kms_domain::{KmsError, State};
use kms_policy::{Document, Kind, PrincipalName, SessionArn, with_principals, without_empty_principal_lists};
use std::sync::Arc;

/// The name of a key's only policy.
pub const POLICY_NAME: &str = "default";

/// Returns the displayed form of a stored key policy. An empty `document` stands for the default policy of
/// `account`.
pub fn display_policy(state: &State, document: &str, account: AccountId) -> String {
    match document {
        "" => default_policy(account),
        stored => display_principals(state, stored),
    }
}

/// Replaces the unique ids in a stored policy with ARNs. The ids of deleted principals are left as they are.
pub fn display_principals(state: &State, stored: &str) -> String {
    with_principals(stored, |name| {
        display_session_arn(state, name).or_else(|| Some(principal_with_id(state, name)?.arn()))
    })
}

/// Converts a session ARN to its stored form, which has the role's unique id. Returns `None` if there is no
/// such role.
pub fn stored_session_arn(state: &State, arn: &str) -> Option<String> {
    let session = SessionArn::of(arn)?;
    Some(
        session
            .with_role(role_of(state, session)?.id.as_str())
            .to_string(),
    )
}

/// Converts a stored session ARN to its displayed form, which has the role's name. Returns `None` if the role
/// was deleted.
pub fn display_session_arn(state: &State, stored: &str) -> Option<String> {
    let session = SessionArn::of(stored)?;
    Some(session.with_role(&role_of(state, session)?.name).to_string())
}

fn principal_with_id<'s>(state: &'s State, id: &str) -> Option<&'s Arc<IamResource>> {
    state.iam_resource(&id.parse().ok()?).filter(|row| !row.deleted)
}

/// Finds the role of a session ARN in its stored or displayed form.
pub fn role_of_session<'s>(state: &'s State, arn: &str) -> Option<&'s Arc<IamResource>> {
    role_of(state, SessionArn::of(arn)?)
}

/// Finds the role of a session ARN by name or unique id.
fn role_of<'s>(state: &'s State, session: SessionArn<'_>) -> Option<&'s Arc<IamResource>> {
    let account = session.account.parse().ok()?;
    if session.has_role_id() {
        principal_with_id(state, session.role).filter(|role| role.account == account)
    } else {
        state
            .iam_named(account, IamKind::Role, session.role)
            .filter(|role| role.name == session.role)
    }
}

/// The default key policy, formatted exactly as AWS KMS returns it.
pub fn default_policy(account: AccountId) -> String {
    format!(
        r#"{{
  "Version" : "2012-10-17",
  "Id" : "key-default-1",
  "Statement" : [ {{
    "Sid" : "Enable IAM User Permissions",
    "Effect" : "Allow",
    "Principal" : {{
      "AWS" : "arn:aws:iam::{account}:root"
    }},
    "Action" : "kms:*",
    "Resource" : "*"
  }} ]
}}"#
    )
}

/// Parses a policy submitted by a caller.
///
/// # Errors
/// [`KmsError::MalformedPolicyDocument`], with the location of the problem.
pub fn read_policy(text: &str, kind: Kind) -> Result<Document, KmsError> {
    if text.starts_with('\u{feff}') {
        return Err(KmsError::MalformedPolicyDocument(BYTE_ORDER_MARK_ADVICE.into()));
    }
    Document::parse_submitted(text, kind)
        .map_err(|malformed| KmsError::MalformedPolicyDocument(malformed.to_string()))
}

/// The message for a policy that starts with a byte-order mark, which Windows editors add invisibly.
pub const BYTE_ORDER_MARK_ADVICE: &str =
    "The policy starts with a byte-order mark. Save the file as UTF-8 without one.";

/// Converts a submitted policy to its stored form, which refers to users and roles by unique id. That
/// includes the roles in session ARNs.
///
/// # Errors
/// [`KmsError::MalformedPolicyDocument`] if a principal does not exist. The message starts like AWS's,
/// because tools retry on it: the user or role may have just been created in another region. It names only a
/// principal of `account`, so that one request cannot probe many names in another account.
pub fn stored_policy(
    state: &State,
    (account, kind): (AccountId, Kind),
    text: &str,
    document: &Document,
) -> Result<String, KmsError> {
    let is_known = |name: &PrincipalName| principal_exists(state, name);
    if !document.principals().all(is_known) {
        let summary = match kind {
            Kind::Trust => "Invalid principal in policy: it names a user or role that does not exist.",
            _ => "Policy contains a statement with one or more invalid principals.",
        };
        let mut unknown = document.principals().filter(|name| !is_known(name));
        let detail = unknown.find_map(|name| describe_unknown(state, account, name));
        return Err(KmsError::MalformedPolicyDocument(
            summary.to_owned() + &detail.unwrap_or_default(),
        ));
    }

    let stored = with_principals(text, |name| {
        stored_session_arn(state, name).or_else(|| find_principal(state, name).map(|row| row.id.to_string()))
    });
    Ok(without_empty_principal_lists(stored))
}

/// Returns a sentence about a principal that does not exist, if it belongs to `account`.
fn describe_unknown(state: &State, account: AccountId, name: &PrincipalName) -> Option<String> {
    match name {
        PrincipalName::Arn(arn) if arn.split(':').nth(4) == Some(account.as_str()) => {
            Some(format!(" {arn:.1024} does not exist."))
        }
        PrincipalName::Id(id) if state.iam_resource(&id.parse().ok()?)?.account == account => {
            Some(format!(" {id} is the id of a deleted user or role."))
        }
        _ => None,
    }
}

/// Whether the user or role that a principal refers to exists. True for all other kinds of principal.
pub fn principal_exists(state: &State, name: &PrincipalName) -> bool {
    match name {
        PrincipalName::Arn(arn) => match SessionArn::of(arn) {
            Some(session) => role_of(state, session).is_some(),
            None => find_principal(state, arn).is_some(),
        },
        PrincipalName::Id(id) => principal_with_id(state, id).is_some(),
        _ => true,
    }
}

/// Finds the user or role with this ARN.
pub fn find_principal<'s>(state: &'s State, arn: &str) -> Option<&'s Arc<IamResource>> {
    find_iam_resource(state, arn).filter(|row| matches!(row.kind(), IamKind::User | IamKind::Role))
}

/// Finds the user, group, role, managed policy or identity provider with this ARN.
pub(crate) fn find_iam_resource<'s>(state: &'s State, arn: &str) -> Option<&'s Arc<IamResource>> {
    let (account, resource) = arn.strip_prefix("arn:aws:iam::")?.split_once(':')?;
    let (kind, path) = resource.split_once('/')?;
    let kind = IamKind::ALL
        .iter()
        .copied()
        .find(|known| known.as_str() == kind)?;
    let name = match kind {
        // A provider's name is its URL, which may contain slashes. It has no IAM path.
        IamKind::Provider => path,
        _ => path.rsplit('/').next()?,
    };
    let row = state.iam_named(account.parse().ok()?, kind, name);
    row.filter(|row| row.arn() == arn)
}
