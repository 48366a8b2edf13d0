//! The limits of guest sessions, which a region other than the account's home has issued.
//!
//! A compromised issuer could forge such a session for any role. A guest may therefore use only keys whose
//! material the issuer already holds, and cannot change anything or start another session.

use crate::{Action, Resource};
use kms_domain::Operation;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::{KeyOrigin, RegionName};

/// Whether a region may serve the operation in place of another. Other operations describe or change one
/// region's copy of a key.
pub const fn stand_in_serves(operation: Operation) -> bool {
    operation.uses_keys()
        || matches!(
            operation,
            Operation::GenerateRandom | Operation::GetPublicKey | Operation::DescribeKey
        )
}

/// Whether `region` has the key's primary or a replica, according to this copy. At the primary, a replica
/// counts only once its region has acknowledged it.
pub fn has_copy_in(key: &Key, region: &RegionName) -> bool {
    key.multi_region.as_deref().is_some_and(|copy| {
        copy.epoch.region == *region
            || copy
                .replicas
                .get(region)
                .is_some_and(|replica| replica.creation.is_none())
    })
}

/// Whether a guest session from `issuer` may make the request, provided that the policies allow it.
pub(crate) fn is_allowed_for_guests(issuer: &RegionName, action: Action, resource: &Resource) -> bool {
    // The issuer's copy of an imported key may lack the material.
    let issuer_has_material = match resource {
        Resource::Key(resolved) => {
            // A retired owner is no longer listed among the copies.
            let has_copy = has_copy_in(&resolved.key, issuer) || resolved.key.owner() == Some(issuer);
            resolved.key.origin == KeyOrigin::AwsKms && has_copy
        }
        _ => false,
    };
    match action {
        Action::GetCallerIdentity | Action::Kms(Operation::GenerateRandom) => true,
        Action::Kms(operation) => stand_in_serves(operation) && issuer_has_material,
        Action::ReEncryptFrom | Action::ReEncryptTo => issuer_has_material,
        Action::Kmip(_)
        | Action::KmipUnknown
        | Action::Iam(_)
        | Action::Sts(_)
        | Action::Operate(_)
        | Action::LookupEvents => false,
    }
}
