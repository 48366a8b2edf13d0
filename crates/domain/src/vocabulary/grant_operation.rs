//! The operations that a grant can allow.

use super::names::names;
use super::{Malformed, malformed};
use std::fmt;
use std::str::FromStr;

names! {
    /// An operation that a grant allows.
    GrantOperation {
        /// Allows the grantee to call Decrypt.
        Decrypt = "Decrypt",
        /// Allows the grantee to call Encrypt.
        Encrypt = "Encrypt",
        /// Allows the grantee to call GenerateDataKey.
        GenerateDataKey = "GenerateDataKey",
        /// Allows the grantee to call GenerateDataKeyWithoutPlaintext.
        GenerateDataKeyWithoutPlaintext = "GenerateDataKeyWithoutPlaintext",
        /// Allows the grantee to call ReEncrypt, with this key as the source.
        ReEncryptFrom = "ReEncryptFrom",
        /// Allows the grantee to call ReEncrypt, with this key as the destination.
        ReEncryptTo = "ReEncryptTo",
        /// Allows the grantee to call Sign.
        Sign = "Sign",
        /// Allows the grantee to call Verify.
        Verify = "Verify",
        /// Allows the grantee to call GetPublicKey.
        GetPublicKey = "GetPublicKey",
        /// Allows the grantee to call CreateGrant, for grants that allow no more than this one.
        CreateGrant = "CreateGrant",
        /// Allows the grantee to call RetireGrant, for this grant.
        RetireGrant = "RetireGrant",
        /// Allows the grantee to call DescribeKey.
        DescribeKey = "DescribeKey",
        /// Allows the grantee to call GenerateDataKeyPair.
        GenerateDataKeyPair = "GenerateDataKeyPair",
        /// Allows the grantee to call GenerateDataKeyPairWithoutPlaintext.
        GenerateDataKeyPairWithoutPlaintext = "GenerateDataKeyPairWithoutPlaintext",
        /// Allows the grantee to call GenerateMac.
        GenerateMac = "GenerateMac",
        /// Allows the grantee to call VerifyMac.
        VerifyMac = "VerifyMac",
        /// Allows the grantee to call DeriveSharedSecret.
        DeriveSharedSecret = "DeriveSharedSecret",
        /// Allows the grantee to call Encapsulate.
        Encapsulate = "Encapsulate",
        /// Allows the grantee to call Decapsulate.
        Decapsulate = "Decapsulate",
    }
    "is not an operation that a grant can allow"
}
