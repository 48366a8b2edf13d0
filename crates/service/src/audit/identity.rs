//! Builds the `userIdentity` element of a record, in AWS CloudTrail's format.

use jiff::Timestamp;
use kms_authz::{Action, Caller, Session};
use kms_domain::State;
use kms_domain::model::identity::IdentityId;
use kms_domain::vocabulary::{AccountId, IamKind};
use kms_trail::{Identity, SessionAttributes, SessionContext, SessionIssuer, WebIdFederationData};

/// Describes the caller, adding the ids and names that the state has for it. `account` is the caller's.
pub(super) fn identity_of<'a>(
    caller: &'a Caller,
    account: &'a AccountId,
    action: Action,
    state: &State,
) -> Identity<'a> {
    let arn = caller.principal().arn();
    let name = arn.rsplit('/').next().unwrap_or_default();
    let plain = Identity {
        kind: "IAMUser".into(),
        arn: Some(arn.into()),
        account_id: account.as_str().into(),
        user_name: Some(name.into()),
        ..Identity::default()
    };

    match caller {
        Caller::Administrator(_) => plain,
        Caller::KmipClient { user, .. } => Identity {
            principal_id: Some(user.to_string().into()),
            ..plain
        },
        Caller::Operator(_) => Identity {
            kind: "Operator".into(),
            ..plain
        },
        Caller::ProxyStore { access_key_id, .. } => Identity {
            kind: "ProxyStore".into(),
            access_key_id: Some(access_key_id.as_str().into()),
            ..plain
        },
        Caller::AccessKey { id, .. } => Identity {
            principal_id: state
                .access_key(id)
                .and_then(|key| key.user)
                .map(|user| user.to_string().into()),
            access_key_id: Some(id.as_str().into()),
            // This tells a search that the records of the new session will name their origin too.
            origin_access_key_id: matches!(action, Action::Sts(_)).then(|| id.as_str().into()),
            ..plain
        },
        Caller::Session(session) => {
            let of = session.of.as_str();
            let is_role = session.of.kind() == IamKind::Role;
            Identity {
                kind: if is_role { "AssumedRole" } else { "IAMUser" }.into(),
                principal_id: Some(if is_role {
                    [of, ":", session.name.as_str()].concat().into()
                } else {
                    of.into()
                }),
                access_key_id: Some(session.id.as_str().into()),
                origin_access_key_id: session.inherited.origins.iter().find_map(|origin| match origin {
                    IdentityId::AccessKey(id) => Some(id.as_str().into()),
                    IdentityId::Account(_) | IdentityId::IamResource(_) => None,
                }),
                invoked_by: session
                    .via
                    .as_ref()
                    .map(|via| format!("{}.amazonaws.com", via.service).into()),
                session_context: Some(Box::new(context_of(session, account, state))),
                ..plain
            }
        }
        Caller::WebIdentity(identity) => Identity {
            kind: "WebIdentityUser".into(),
            principal_id: Some(format!("{}:{}:{}", name, identity.audience, identity.subject).into()),
            arn: None,
            user_name: Some(identity.subject.as_str().into()),
            identity_provider: Some(arn.into()),
            ..plain
        },
    }
}

fn context_of<'a>(session: &'a Session, account: &'a AccountId, state: &State) -> SessionContext<'a> {
    let row = state.iam_resource(&session.of);
    let issued_at = i64::try_from(session.issued_at.0 / 1_000).unwrap_or(i64::MAX);
    SessionContext {
        session_issuer: SessionIssuer {
            kind: match session.of.kind() {
                IamKind::Role => "Role",
                _ => "IAMUser",
            }
            .into(),
            principal_id: session.of.as_str().into(),
            arn: row.map(|row| row.arn()).unwrap_or_default(),
            account_id: account.as_str().into(),
            user_name: row.map(|row| row.name.clone()).unwrap_or_default(),
        },
        source_identity: session.inherited.source_identity.clone(),
        web_id_federation_data: session.federated.as_ref().map(|identity| WebIdFederationData {
            federated_provider: identity.provider.clone(),
            ..WebIdFederationData::default()
        }),
        attributes: SessionAttributes {
            creation_date: Timestamp::from_second(issued_at).unwrap_or_default().to_string(),
            mfa_authenticated: "false".into(),
        },
    }
}
