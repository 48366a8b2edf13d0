//! Key policies as they are given, kept and shown. A region keeps the unique ids of those whom a policy names, so that a user made again
//! under an old name inherits nothing, and shows their ARNs.

use kms_domain::iam::IamResource;
use kms_domain::vocabulary::{AccountId, IamKind};
use kms_domain::{KmsError, State};
use kms_policy::{Document, Kind, PrincipalName, SessionArn, with_principals, without_empty_principal_lists};
use std::sync::Arc;

/// The name of the only policy that a key has.
pub const POLICY_NAME: &str = "default";

/// The policy of a key of `account` that has this document, which is empty where nobody gave it one.
pub fn policy_shown(state: &State, document: &str, account: AccountId) -> String {
    match document {
        "" => default_policy(account),
        stored => principals_shown(state, stored),
    }
}

/// A document with the ARNs of those whom it keeps by their ids; deleted ones stay ids.
pub fn principals_shown(state: &State, stored: &str) -> String {
    with_principals(stored, |name| {
        display_session_arn(state, name).or_else(|| Some(principal_with_id(state, name)?.arn()))
    })
}

/// A session's ARN as it is stored, with the unique id of its role. `None` if there is no such role.
pub fn stored_session_arn(state: &State, arn: &str) -> Option<String> {
    let session = SessionArn::of(arn)?;
    Some(
        session
            .with_role(role_of(state, session)?.id.as_str())
            .to_string(),
    )
}

/// A stored session ARN with the name of its role. `None` if the role was deleted.
pub fn display_session_arn(state: &State, stored: &str) -> Option<String> {
    let session = SessionArn::of(stored)?;
    Some(session.with_role(&role_of(state, session)?.name).to_string())
}

fn principal_with_id<'s>(state: &'s State, id: &str) -> Option<&'s Arc<IamResource>> {
    state.iam_resource(&id.parse().ok()?).filter(|row| !row.deleted)
}

/// The role of a session, by its name or its id.
fn role_of<'s>(state: &'s State, session: SessionArn<'_>) -> Option<&'s Arc<IamResource>> {
    let account = session.account.parse().ok()?;
    match session.has_role_id() {
        true => principal_with_id(state, session.role).filter(|role| role.account == account),
        false => state
            .iam_named(account, IamKind::Role, session.role)
            .filter(|role| role.name == session.role),
    }
}

/// The policy of a key to which nobody gave one, spelled as AWS KMS does.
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

/// Reads a policy that somebody gives.
///
/// # Errors
/// [`KmsError::MalformedPolicyDocument`], with the place.
pub fn read_policy(text: &str, kind: Kind) -> Result<Document, KmsError> {
    if text.starts_with('\u{feff}') {
        return Err(KmsError::MalformedPolicyDocument(BYTE_ORDER_MARK_ADVICE.into()));
    }
    Document::parse_submitted(text, kind)
        .map_err(|malformed| KmsError::MalformedPolicyDocument(malformed.to_string()))
}

/// The invisible cause of an error when a client sends a policy file as a Windows editor saved it.
pub const BYTE_ORDER_MARK_ADVICE: &str =
    "The policy starts with a byte-order mark. Save the file as UTF-8 without one.";

/// A document as it is kept: users and roles by their unique ids, and with `sessions_by_id` the roles of sessions, too: every region that may get it
/// has [`kms_domain::feature_level::SESSIONS_BY_ID_LEVEL`].
///
/// # Errors
/// [`KmsError::MalformedPolicyDocument`] when it names somebody who is not there, in the words that tools wait for: a user or role may
/// have been made a moment ago, in another region.
pub fn policy_kept(
    state: &State,
    text: &str,
    document: &Document,
    sessions_by_id: bool,
) -> Result<String, KmsError> {
    let is_known = |name: &PrincipalName| match name {
        PrincipalName::Arn(arn) if !sessions_by_id && SessionArn::of(arn).is_some() => true,
        _ => principal_exists(state, name),
    };
    if !document.principals().all(is_known) {
        return Err(KmsError::MalformedPolicyDocument(
            "Policy contains a statement with one or more invalid principals.".into(),
        ));
    }
    let stored = with_principals(text, |name| {
        let session = stored_session_arn(state, name).filter(|_| sessions_by_id);
        session.or_else(|| principal_named(state, name).map(|row| row.id.to_string()))
    });
    Ok(without_empty_principal_lists(stored))
}

/// Whether the user or role exists that a principal names. True for all other kinds of principal.
pub(crate) fn principal_exists(state: &State, name: &PrincipalName) -> bool {
    match name {
        PrincipalName::Arn(arn) => match SessionArn::of(arn) {
            Some(session) => role_of(state, session).is_some(),
            None => principal_named(state, arn).is_some(),
        },
        PrincipalName::Id(id) => principal_with_id(state, id).is_some(),
        _ => true,
    }
}

/// The user or role with this ARN.
pub fn principal_named<'s>(state: &'s State, arn: &str) -> Option<&'s Arc<IamResource>> {
    find_iam_resource(state, arn).filter(|row| matches!(row.kind(), IamKind::User | IamKind::Role))
}

/// The user, group, role, managed policy or provider with this ARN.
pub(crate) fn find_iam_resource<'s>(state: &'s State, arn: &str) -> Option<&'s Arc<IamResource>> {
    let (account, resource) = arn.strip_prefix("arn:aws:iam::")?.split_once(':')?;
    let (kind, path) = resource.split_once('/')?;
    let kind = IamKind::ALL
        .iter()
        .copied()
        .find(|known| known.as_str() == kind)?;
    let name = match kind {
        // It has an address, and no path.
        IamKind::Provider => path,
        _ => path.rsplit('/').next()?,
    };
    let row = state.iam_named(account.parse().ok()?, kind, name);
    row.filter(|row| row.arn() == arn)
}
