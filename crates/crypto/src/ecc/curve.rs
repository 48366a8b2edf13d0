//! The four Weierstrass curves, with their AWS-LC algorithms and object identifiers.

use crate::error::CryptoError;
use aws_lc_rs::{agreement, digest, signature};
use kms_domain::vocabulary::KeySpec;
use pkcs8::ObjectIdentifier;

/// A curve and the one digest that the service supports with it.
pub(crate) struct Curve {
    pub(super) spec: KeySpec,
    /// The named curve of RFC 5480.
    pub(super) oid: ObjectIdentifier,
    /// The length in bytes of a scalar, and also of a coordinate.
    pub(super) scalar_bytes: usize,
    /// The signing algorithm. Signatures are DER-encoded (RFC 3279).
    pub(super) signing: &'static signature::EcdsaSigningAlgorithm,
    pub(super) verification: &'static signature::EcdsaVerificationAlgorithm,
    /// The digest for signing and verification.
    pub(super) digest: &'static digest::Algorithm,
    /// The ECDH algorithm, if the service supports key agreement on this curve.
    pub(super) agreement: Option<&'static agreement::Algorithm>,
}

static P256: Curve = Curve {
    spec: KeySpec::EccNistP256,
    oid: ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7"),
    scalar_bytes: 32,
    signing: &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
    verification: &signature::ECDSA_P256_SHA256_ASN1,
    digest: &digest::SHA256,
    agreement: Some(&agreement::ECDH_P256),
};

static P384: Curve = Curve {
    spec: KeySpec::EccNistP384,
    oid: ObjectIdentifier::new_unwrap("1.3.132.0.34"),
    scalar_bytes: 48,
    signing: &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
    verification: &signature::ECDSA_P384_SHA384_ASN1,
    digest: &digest::SHA384,
    agreement: Some(&agreement::ECDH_P384),
};

static P521: Curve = Curve {
    spec: KeySpec::EccNistP521,
    oid: ObjectIdentifier::new_unwrap("1.3.132.0.35"),
    scalar_bytes: 66,
    signing: &signature::ECDSA_P521_SHA512_ASN1_SIGNING,
    verification: &signature::ECDSA_P521_SHA512_ASN1,
    digest: &digest::SHA512,
    agreement: Some(&agreement::ECDH_P521),
};

static SECP256K1: Curve = Curve {
    spec: KeySpec::EccSecgP256k1,
    oid: ObjectIdentifier::new_unwrap("1.3.132.0.10"),
    scalar_bytes: 32,
    signing: &signature::ECDSA_P256K1_SHA256_ASN1_SIGNING,
    verification: &signature::ECDSA_P256K1_SHA256_ASN1,
    digest: &digest::SHA256,
    agreement: None,
};

impl Curve {
    /// The curve of a key spec.
    pub(crate) const fn of(spec: KeySpec) -> Result<&'static Self, CryptoError> {
        match spec {
            KeySpec::EccNistP256 => Ok(&P256),
            KeySpec::EccNistP384 => Ok(&P384),
            KeySpec::EccNistP521 => Ok(&P521),
            KeySpec::EccSecgP256k1 => Ok(&SECP256K1),
            _ => Err(CryptoError::SpecNotSupported(spec)),
        }
    }
}
