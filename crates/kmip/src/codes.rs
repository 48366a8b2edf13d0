//! The values of enumerations (KMIP 1.4, section 9.1.3.2).

use kms_domain::vocabulary::{KmipObjectType, KmipOperation};

/// The Cryptographic Algorithm AES.
pub const AES: u32 = 3;
/// The Key Format Type Raw.
pub const RAW: u32 = 1;
/// The Key Format Type Opaque.
pub const OPAQUE: u32 = 2;
/// The Block Cipher Mode CBC.
pub const CBC: u32 = 1;
/// The Block Cipher Mode GCM.
pub const GCM: u32 = 9;
/// The Padding Method None.
pub const NO_PADDING: u32 = 1;
/// The Padding Method PKCS5.
pub const PKCS5: u32 = 3;
/// The bit of the Cryptographic Usage Mask that allows Encrypt.
pub const ENCRYPT: i32 = 4;
/// The bit of the Cryptographic Usage Mask that allows Decrypt.
pub const DECRYPT: i32 = 8;

/// Returns the value of an Operation.
pub const fn operation(operation: KmipOperation) -> u32 {
    match operation {
        KmipOperation::Create => 0x01,
        KmipOperation::Register => 0x03,
        KmipOperation::ReKey => 0x04,
        KmipOperation::Locate => 0x08,
        KmipOperation::Check => 0x09,
        KmipOperation::Get => 0x0a,
        KmipOperation::GetAttributes => 0x0b,
        KmipOperation::GetAttributeList => 0x0c,
        KmipOperation::AddAttribute => 0x0d,
        KmipOperation::ModifyAttribute => 0x0e,
        KmipOperation::DeleteAttribute => 0x0f,
        KmipOperation::Activate => 0x12,
        KmipOperation::Revoke => 0x13,
        KmipOperation::Destroy => 0x14,
        KmipOperation::Query => 0x18,
        KmipOperation::DiscoverVersions => 0x1e,
        KmipOperation::Encrypt => 0x1f,
        KmipOperation::Decrypt => 0x20,
        KmipOperation::Import => 0x2a,
    }
}

/// Returns the value of an Object Type.
pub const fn object_type(object_type: KmipObjectType) -> u32 {
    match object_type {
        KmipObjectType::SymmetricKey => 2,
        KmipObjectType::SecretData => 7,
        KmipObjectType::OpaqueObject => 8,
    }
}
