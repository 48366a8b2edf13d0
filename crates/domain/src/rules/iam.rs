//! Validates IAM resources, both in local commands and in records from other regions. The proposer, not this
//! module, checks the content of policy documents and their length without white space.

use super::validation::check_tags;
use crate::limits::{
    ATTACHED_POLICIES_MAX, CLIENT_ID_CHARS_MAX, CLIENT_IDS_MAX, GROUPS_PER_USER_MAX, IAM_NAME_CHARS_MAX,
    IAM_PATH_CHARS_MAX, IAM_TEXT_BYTES_MAX, KEY_SET_BYTES_MAX, KMIP_DEVICES_PER_USER_MAX,
    POLICY_VERSIONS_MAX, PROVIDER_ADDRESS_CHARS_MAX, THUMBPRINTS_MAX, USER_NAME_CHARS_MAX,
};
use crate::model::iam::{BuiltInPolicy, IamResource, Provider};
use crate::vocabulary::IamKind;
use crate::{KmsError, State};

/// Validates a resource's name, path, tags, fields and size limits.
///
/// # Errors
/// [`KmsError::Validation`], [`KmsError::LimitExceeded`], [`KmsError::Tag`].
pub(crate) fn check_resource(row: &IamResource) -> Result<(), KmsError> {
    check_name(row.kind(), &row.name)?;
    check_path(&row.path)?;
    check_tags(&row.tags)?;
    row.inline_policies
        .keys()
        .try_for_each(|name| check_name(IamKind::Policy, name))?;
    check_fields(row)?;
    row.provider.as_ref().map_or(Ok(()), check_provider)?;
    check_quotas(row)
}

fn check_quotas(row: &IamResource) -> Result<(), KmsError> {
    let over = |what: &str, count: usize, max: usize| {
        if count > max {
            return Err(KmsError::LimitExceeded(format!(
                "Cannot exceed quota for {what}: {max}"
            )));
        }
        Ok(())
    };

    let attached = row.attached_policies.len();
    over("PoliciesPerPrincipal", attached, ATTACHED_POLICIES_MAX)?;
    over(
        "KmipDevicesPerUser",
        row.kmip_devices.len(),
        KMIP_DEVICES_PER_USER_MAX,
    )?;
    over("GroupsPerUser", row.groups.len(), GROUPS_PER_USER_MAX)?;
    over("VersionsPerPolicy", row.versions.len(), POLICY_VERSIONS_MAX)?;

    if let Some(provider) = &row.provider {
        let ids = provider.client_ids.len();
        let thumbprints = provider.thumbprints.len();
        over("ClientIdsPerOpenIdConnectProvider", ids, CLIENT_IDS_MAX)?;
        over(
            "ThumbprintsPerOpenIdConnectProvider",
            thumbprints,
            THUMBPRINTS_MAX,
        )?;
        over("BytesPerKeySet", provider.key_set.len(), KEY_SET_BYTES_MAX)?;
    }

    if row
        .history
        .as_ref()
        .is_some_and(|history| !history.is_within_limits())
    {
        return Err(KmsError::LimitExceeded(
            "the resource has too many disputed settings; settle them with `kmsctl disaster review`".into(),
        ));
    }

    over("BytesPerResource", text_bytes(row), IAM_TEXT_BYTES_MAX)
}

/// Validates the name of a user, group, role or policy, or the URL of a provider.
///
/// # Errors
/// [`KmsError::Validation`].
pub fn check_name(kind: IamKind, name: &str) -> Result<(), KmsError> {
    let chars_max = match kind {
        IamKind::User | IamKind::Role => USER_NAME_CHARS_MAX,
        IamKind::Group | IamKind::Policy => IAM_NAME_CHARS_MAX,
        IamKind::Provider => return check_address(name),
    };
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '+' | '=' | ',' | '.' | '@' | '-');
    if (1..=chars_max).contains(&name.len()) && name.chars().all(allowed) {
        return Ok(());
    }
    Err(KmsError::Validation(format!(
        "The specified value for {}Name is invalid. It must contain only alphanumeric characters and/or the following: \
         +=,.@_- and be 1 to {chars_max} characters long",
        kind.as_str()
    )))
}

/// Validates a provider's issuer URL without `https://`: a host and an optional path, but no query.
fn check_address(address: &str) -> Result<(), KmsError> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/".contains(&byte);
    let begins = address
        .bytes()
        .next()
        .is_some_and(|byte| byte.is_ascii_alphanumeric());
    let is_valid = begins && address.len() <= PROVIDER_ADDRESS_CHARS_MAX && address.bytes().all(allowed);
    if !is_valid {
        return Err(KmsError::Validation(format!(
            "Invalid Open ID Connect Provider URL: it must be https:// followed by a host and an optional \
             path, in at most {PROVIDER_ADDRESS_CHARS_MAX} letters, digits and -._~:/ characters"
        )));
    }
    Ok(())
}

fn check_provider(provider: &Provider) -> Result<(), KmsError> {
    let is_id = |id: &String| (1..=CLIENT_ID_CHARS_MAX).contains(&id.chars().count());
    if !provider.client_ids.iter().all(is_id) {
        let text = format!("A client id must be 1 to {CLIENT_ID_CHARS_MAX} characters long");
        return Err(KmsError::Validation(text));
    }
    let is_thumbprint = |text: &String| text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !provider.thumbprints.iter().all(is_thumbprint) {
        return Err(KmsError::Validation(
            "A thumbprint must be 40 hexadecimal digits".into(),
        ));
    }
    Ok(())
}

/// Validates an IAM path.
///
/// # Errors
/// [`KmsError::Validation`].
pub fn check_path(path: &str) -> Result<(), KmsError> {
    let ends = path.starts_with('/') && path.ends_with('/');
    if ends && path.len() <= IAM_PATH_CHARS_MAX && path.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    Err(KmsError::Validation(
        "The specified value for path is invalid. It must begin and end with / and contain only printable characters and/or /"
            .into(),
    ))
}

/// Checks that the resource has the fields that its kind requires, and none that belong to another kind.
fn check_fields(row: &IamResource) -> Result<(), KmsError> {
    let has_permissions = !row.inline_policies.is_empty() || !row.attached_policies.is_empty();
    let is_provider = row.provider.is_some() && row.path == "/";
    let is_valid = match row.kind() {
        IamKind::Provider => {
            (row.deleted || is_provider)
                && !has_permissions
                && row.trust.is_none()
                && row.versions.is_empty()
                && row.references().next().is_none()
        }
        _ if row.provider.is_some() => false,
        IamKind::User => row.trust.is_none() && row.versions.is_empty(),
        IamKind::Group => {
            row.trust.is_none() && row.versions.is_empty() && row.groups.is_empty() && row.boundary.is_none()
        }
        IamKind::Role => {
            (row.deleted || row.trust.is_some()) && row.versions.is_empty() && row.groups.is_empty()
        }
        IamKind::Policy => {
            !has_permissions && row.trust.is_none() && row.groups.is_empty() && row.boundary.is_none()
        }
    };
    if !is_valid {
        return Err(KmsError::Validation(format!(
            "the {} lacks a required field, or has a field of another kind of IAM resource",
            row.kind().as_str()
        )));
    }
    Ok(())
}

fn text_bytes(row: &IamResource) -> usize {
    let inline = row.inline_policies.values().map(|text| text.len());
    let versions = row.versions.values().map(|version| version.document.len());
    let trust = row.trust.iter().map(|text| text.len());
    let key_set = row.provider.iter().map(|provider| provider.key_set.len());
    inline.chain(versions).chain(trust).chain(key_set).sum::<usize>() + row.description.len()
}

/// The error for a name that is already in use.
pub fn name_taken(kind: IamKind, name: &str) -> KmsError {
    let (first, rest) = kind.as_str().split_at(1);
    KmsError::AlreadyExists(match kind {
        IamKind::Provider => format!("Provider with url https://{name} already exists."),
        _ => format!(
            "{}{rest} with name {name} already exists.",
            first.to_ascii_uppercase()
        ),
    })
}

/// Whether this is a managed policy that every account has at the region's feature level.
pub(crate) fn is_built_in(state: &State, id: &crate::vocabulary::IamId) -> bool {
    BuiltInPolicy::of(id).is_some_and(|policy| state.has_level(policy.level))
}
