//! The scopes, object types, states and operations of KMIP.

use super::names::names;
use super::{Malformed, malformed};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// A namespace of KMIP objects within an account.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KmipScope(Arc<str>);

impl FromStr for KmipScope {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if (1..=64).contains(&text.len()) && text.bytes().all(is_allowed) {
            Ok(Self(text.into()))
        } else {
            Err(malformed(
                "a scope must be 1 to 64 letters, digits, hyphens or underscores",
            ))
        }
    }
}

impl fmt::Display for KmipScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

names!(
    /// The kind of value that a KMIP object holds.
    KmipObjectType {
        /// An AES key.
        SymmetricKey = "SymmetricKey",
        /// A password or a seed.
        SecretData = "SecretData",
        /// Bytes without a lifecycle.
        OpaqueObject = "OpaqueObject",
    }
    "not a KMIP object type"
);

names!(
    /// The lifecycle state of a KMIP object. From Active onwards, a greater state is a stricter one.
    KmipState {
        /// Not activated yet.
        PreActive = "PreActive",
        /// Encrypts and decrypts.
        Active = "Active",
        /// Only decrypts.
        Deactivated = "Deactivated",
        /// Only decrypts, because the value may have leaked.
        Compromised = "Compromised",
        /// Unusable, and erased after a waiting period.
        Destroyed = "Destroyed",
    }
    "not a KMIP state"
);

names!(
    /// A KMIP operation, with the name that policies and audit records use.
    KmipOperation {
        /// Generates an AES key.
        Create = "KmipCreate",
        /// Stores a value that the client supplies.
        Register = "KmipRegister",
        /// Generates a key that takes over another key's names and attributes.
        ReKey = "KmipReKey",
        /// Stores an object of another server, with its identifier and state.
        Import = "KmipImport",
        /// Tests whether an object's usage mask and lease allow a use.
        Check = "KmipCheck",
        /// Finds objects by their attributes.
        Locate = "KmipLocate",
        /// Returns an object's value.
        Get = "KmipGet",
        /// Returns attributes.
        GetAttributes = "KmipGetAttributes",
        /// Returns the names of an object's attributes.
        GetAttributeList = "KmipGetAttributeList",
        /// Adds an attribute.
        AddAttribute = "KmipAddAttribute",
        /// Replaces an attribute's value.
        ModifyAttribute = "KmipModifyAttribute",
        /// Removes an attribute.
        DeleteAttribute = "KmipDeleteAttribute",
        /// Makes an object Active.
        Activate = "KmipActivate",
        /// Makes an object Deactivated or Compromised.
        Revoke = "KmipRevoke",
        /// Schedules an object's deletion.
        Destroy = "KmipDestroy",
        /// Describes the server.
        Query = "KmipQuery",
        /// Lists the protocol versions.
        DiscoverVersions = "KmipDiscoverVersions",
        /// Encrypts with an AES key.
        Encrypt = "KmipEncrypt",
        /// Decrypts with an AES key.
        Decrypt = "KmipDecrypt",
    }
    "not a KMIP operation"
);

impl KmipOperation {
    /// Whether the operation creates an object, and needs no existing one.
    pub const fn creates(self) -> bool {
        matches!(self, Self::Create | Self::Register | Self::Import)
    }

    /// Whether the operation creates or changes an object.
    pub const fn is_change(self) -> bool {
        self.creates()
            || matches!(
                self,
                Self::ReKey
                    | Self::AddAttribute
                    | Self::ModifyAttribute
                    | Self::DeleteAttribute
                    | Self::Activate
                    | Self::Revoke
                    | Self::Destroy
            )
    }

    /// Whether the operation counts as a use of keys for the rate limits. Ceph calls Locate before every Get.
    pub const fn uses_keys(self) -> bool {
        matches!(self, Self::Locate | Self::Get | Self::Encrypt | Self::Decrypt)
    }
}
