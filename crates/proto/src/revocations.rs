//! Whether each operation of KMS, IAM, KMIP and the admin API can take access away.
//!
//! A change without a declaration does not compile. KMS and admin operations have `option (access)` in
//! proto/, and those of IAM and KMIP have a row here. Operations that change nothing, such as those of STS,
//! need none.
//!
//! Operations have the names of their audit records. Archives keep those records, so never change a name.

use std::collections::BTreeSet;

use AccessEffect::{Clears, Edits, Keeps, Removes, Switches};

/// The possible effect of an operation on existing access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessEffect {
    /// It takes no access away, although it may add some.
    Keeps,
    /// It removes a setting, which takes no access away. Deleting a permissions boundary is an example.
    Clears,
    /// It can add or remove access, depending on its input. Writing a policy or a tag is an example.
    Edits,
    /// It enables or disables something, depending on its input.
    Switches,
    /// It only deletes, removes or disables something that can give access. That can still widen access, if a
    /// Deny statement depended on it.
    Removes,
}

impl AccessEffect {
    /// Returns the effect of an operation. One that is read-only or unknown keeps all access.
    pub fn of(audit_operation_name: &str) -> Self {
        let declared = changes().find(|(name, _)| *name == audit_operation_name);
        declared.map_or(Keeps, |(_, effect)| effect)
    }

    /// Whether some input makes the operation take access away.
    pub const fn can_revoke(self) -> bool {
        match self {
            Keeps | Clears => false,
            Edits | Switches | Removes => true,
        }
    }
}

type Declaration = (&'static str, AccessEffect);

const KMS_AND_ADMIN: &[Declaration] = include!(concat!(env!("OUT_DIR"), "/access_effects.rs"));

const IAM_AND_KMIP: &[Declaration] = &[
    ("CreateUser", Keeps),
    ("UpdateUser", Edits),
    ("DeleteUser", Removes),
    ("CreateGroup", Keeps),
    ("UpdateGroup", Edits),
    ("DeleteGroup", Removes),
    ("AddUserToGroup", Edits),
    ("RemoveUserFromGroup", Removes),
    ("CreateRole", Keeps),
    ("UpdateRole", Keeps),
    ("UpdateRoleDescription", Keeps),
    ("UpdateAssumeRolePolicy", Edits),
    ("DeleteRole", Removes),
    ("CreateServiceLinkedRole", Keeps),
    ("DeleteServiceLinkedRole", Removes),
    ("CreatePolicy", Keeps),
    ("DeletePolicy", Removes),
    ("CreatePolicyVersion", Edits),
    ("SetDefaultPolicyVersion", Edits),
    ("DeletePolicyVersion", Clears),
    ("PutUserPolicy", Edits),
    ("PutGroupPolicy", Edits),
    ("PutRolePolicy", Edits),
    ("DeleteUserPolicy", Removes),
    ("DeleteGroupPolicy", Removes),
    ("DeleteRolePolicy", Removes),
    ("AttachUserPolicy", Edits),
    ("AttachGroupPolicy", Edits),
    ("AttachRolePolicy", Edits),
    ("DetachUserPolicy", Removes),
    ("DetachGroupPolicy", Removes),
    ("DetachRolePolicy", Removes),
    ("PutUserPermissionsBoundary", Edits),
    ("PutRolePermissionsBoundary", Edits),
    ("DeleteUserPermissionsBoundary", Clears),
    ("DeleteRolePermissionsBoundary", Clears),
    ("TagUser", Edits),
    ("TagRole", Edits),
    ("TagPolicy", Edits),
    ("UntagUser", Removes),
    ("UntagRole", Removes),
    ("UntagPolicy", Removes),
    ("CreateOpenIDConnectProvider", Keeps),
    ("DeleteOpenIDConnectProvider", Removes),
    ("AddClientIDToOpenIDConnectProvider", Keeps),
    ("RemoveClientIDFromOpenIDConnectProvider", Removes),
    ("UpdateOpenIDConnectProviderThumbprint", Edits),
    ("UpdateOpenIDConnectProviderKeys", Edits),
    ("TagOpenIDConnectProvider", Edits),
    ("UntagOpenIDConnectProvider", Removes),
    ("CreateAccessKey", Keeps),
    ("UpdateAccessKey", Switches),
    ("DeleteAccessKey", Removes),
    ("DeleteLoginProfile", Clears),
    ("KmipCreate", Keeps),
    ("KmipRegister", Keeps),
    ("KmipReKey", Keeps),
    ("KmipImport", Keeps),
    ("KmipAddAttribute", Edits),
    ("KmipModifyAttribute", Edits),
    ("KmipDeleteAttribute", Edits),
    ("KmipActivate", Keeps),
    ("KmipRevoke", Removes),
    ("KmipDestroy", Removes),
];

fn changes() -> impl Iterator<Item = Declaration> {
    KMS_AND_ADMIN.iter().chain(IAM_AND_KMIP).copied()
}

/// Whether some input makes the operation take access away.
pub fn can_revoke(audit_operation_name: &str) -> bool {
    AccessEffect::of(audit_operation_name).can_revoke()
}

/// Whether an audited call may have revoked access: its operation can, and its parameters do not rule that
/// out. `json_of` returns the JSON text of a request parameter.
pub fn call_can_revoke(audit_operation_name: &str, json_of: impl Fn(&str) -> String) -> bool {
    let is_set = |parameter: &str| json_of(parameter) == "true";
    match (AccessEffect::of(audit_operation_name), audit_operation_name) {
        (Switches, _) => !is_set("enabled") && json_of("status") != r#""Active""#,
        (_, "CreatePolicyVersion") => is_set("setAsDefault"),
        (_, "OfferKey") => !is_set("encrypt") || !is_set("decrypt"),
        (_, "ProtectAccount") => is_set("off"),
        (effect, _) => effect.can_revoke(),
    }
}

/// Lists the operations that can take access away, in order of name. A name that two APIs share appears once.
pub fn revoking_operations() -> impl Iterator<Item = &'static str> {
    let revoking = changes().filter(|(_, effect)| effect.can_revoke());
    let names: BTreeSet<_> = revoking.map(|(name, _)| name).collect();
    names.into_iter()
}

/// Whether a change of IAM or KMIP has its declaration. The lists of those operations assert this at compile
/// time.
pub const fn is_declared(audit_operation_name: &str) -> bool {
    let mut remaining = IAM_AND_KMIP;
    while let [(name, _), rest @ ..] = remaining {
        if is_equal(name.as_bytes(), audit_operation_name.as_bytes()) {
            return true;
        }
        remaining = rest;
    }
    false
}

/// Compares bytes in a constant, where `==` is not available.
const fn is_equal(left: &[u8], right: &[u8]) -> bool {
    match (left, right) {
        ([], []) => true,
        ([a, left @ ..], [b, right @ ..]) => *a == *b && is_equal(left, right),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_protocol_declares_its_revocations() {
        for name in [
            "DisableKey",
            "PutUserPolicy",
            "KmipDestroy",
            "SetAccountStatus",
            "DeleteAccessKey",
        ] {
            assert!(can_revoke(name), "{name}");
            assert_eq!(revoking_operations().filter(|listed| *listed == name).count(), 1);
        }
        for name in [
            "EnableKey",
            "DisableKeyRotation",
            "AssumeRole",
            "KmipGet",
            "RemoveNode",
            "Delete",
        ] {
            assert!(!can_revoke(name), "{name}");
        }
    }

    #[test]
    fn operations_that_share_a_name_have_one_effect() {
        for (name, effect) in changes() {
            assert_eq!(AccessEffect::of(name), effect, "{name}");
        }
    }

    #[test]
    fn only_an_exact_name_is_declared() {
        assert!(is_declared("KmipDestroy"));
        for name in ["", "Kmip", "kmipDestroy", "KmipDestroyAll"] {
            assert!(!is_declared(name), "{name}");
        }
    }
}
