//! Formats grants for listings, and creates and parses grant tokens.

use kms_authz::key_policy::display_session_arn;
use kms_domain::State;
use kms_domain::model::grant::{Grant, GrantPrincipal};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AccountId, GrantId, KeyArn, RegionName};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::marker::Markers;
use kms_service::metadata::timestamp;

const TOKENS: &str = "grant token";

/// Builds the list entry of a grant. Principals stored by unique id are shown by their current ARN, which
/// tools poll for.
pub(super) fn entry(state: &State, region: &RegionName, grant: &Grant) -> v1::GrantListEntry {
    let arn = KeyArn {
        region: region.clone(),
        account: grant.key.account,
        key_id: grant.key.key_id,
    };
    let constraint = grant.constraint.as_ref().map(|constraint| {
        let context = constraint.context.clone();
        let (equals, subset) = if constraint.is_subset {
            (Default::default(), context)
        } else {
            (context, Default::default())
        };
        v1::GrantConstraints {
            encryption_context_subset: subset,
            encryption_context_equals: equals,
            source_arn: None,
        }
    });
    v1::GrantListEntry {
        key_id: arn.to_string(),
        grant_id: grant.id.to_string(),
        name: Some(grant.name.clone()).filter(|name| !name.is_empty()),
        creation_date: Some(timestamp(grant.creation_date)),
        grantee_principal: display_principal(state, &grant.grantee),
        retiring_principal: grant
            .retiring
            .as_ref()
            .map(|principal| display_principal(state, principal)),
        issuing_account: format!("arn:aws:iam::{}:root", grant.issuing_account),
        operations: grant.operations.iter().map(ToString::to_string).collect(),
        constraints: constraint,
    }
}

/// Returns the principal's current ARN for display. For a deleted principal, returns its unique id, because
/// its name might have been reused.
pub(super) fn display_principal(state: &State, principal: &GrantPrincipal) -> String {
    let row = principal.id.and_then(|id| state.iam_resource(&id));
    match row {
        Some(gone) if gone.deleted => gone.id.to_string(),
        Some(row) => row.arn(),
        None => display_session_arn(state, &principal.arn).unwrap_or_else(|| principal.arn.clone()),
    }
}

/// Creates a grant token. It only identifies the grant to RetireGrant and carries no permissions.
pub(super) fn token_of(markers: &Markers, key: &KeyName, id: &GrantId) -> String {
    markers.sign(TOKENS, AccountId::FIRST, &format!("{key}/{id}"))
}

/// Whether this region has issued a grant token.
pub(super) fn is_own_token(markers: &Markers, token: &str) -> bool {
    markers.verify(TOKENS, AccountId::FIRST, token).is_ok()
}

/// Returns the key and grant id that a token names, without verifying it.
pub(super) fn parse_token(token: &str) -> Result<(KeyName, GrantId), OperationError> {
    let invalid = || OperationError::InvalidGrantToken;
    let position = Markers::unverified_position(token).map_err(|_| invalid())?;
    let (key, id) = position.rsplit_once('/').ok_or_else(invalid)?;
    let parsed = key.parse().ok().zip(id.parse().ok());
    parsed.ok_or_else(invalid)
}
