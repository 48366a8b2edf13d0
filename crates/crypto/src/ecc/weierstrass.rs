//! ECDSA (FIPS 186-5) and ECDH (SP 800-56A) on P-256, P-384, P-521 and secp256k1, implemented with AWS-LC.

use super::curve::Curve;
use super::encoding;
use crate::SecretBytes;
use crate::error::CryptoError;
use aws_lc_rs::agreement;
use aws_lc_rs::digest::Digest;
use aws_lc_rs::encoding::{AsBigEndian, AsDer, EcPrivateKeyBin, PublicKeyX509Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{EcdsaKeyPair, KeyPair, ParsedPublicKey};
use kms_domain::vocabulary::{MessageType, SigningAlgorithm};
use std::sync::OnceLock;

const NOT_ON_CURVE: &str = "its public key is not a point on the curve";
const BAD_POINT: &str = "its public key is not a compressed or uncompressed point";

/// A private key, and the public key that was computed from it.
pub(super) struct WeierstrassKey {
    curve: &'static Curve,
    signing: EcdsaKeyPair,
    verifying: EcdsaVerifyingKey,
    /// The private key as AWS-LC's ECDH type. It is created on first use, because most keys are used only for
    /// signing.
    agreement: OnceLock<agreement::PrivateKey>,
}

impl WeierstrassKey {
    /// Creates a key from a scalar of the curve's length, in the range 1 to the order minus 1.
    pub(super) fn from_scalar(curve: &'static Curve, scalar: &[u8]) -> Result<Self, &'static str> {
        // RFC 5915 fixes the length, but AWS-LC does not check it.
        if scalar.len() != curve.scalar_bytes {
            return Err("its private key does not have the length of the curve's order");
        }
        if scalar.iter().all(|byte| *byte == 0) {
            return Err("its private key is zero");
        }
        let key = ec_private_key(scalar);
        let pair = EcdsaKeyPair::from_private_key_der(curve.signing, key.expose())
            .map_err(|_| "its private key is not less than the curve's order")?;
        Self::from_pair(curve, pair)
    }

    pub(super) fn from_pair(curve: &'static Curve, signing: EcdsaKeyPair) -> Result<Self, &'static str> {
        let verifying = EcdsaVerifyingKey::from_point(curve, signing.public_key().as_ref())?;
        Ok(Self {
            curve,
            signing,
            verifying,
            agreement: OnceLock::new(),
        })
    }

    /// Checks that an imported public key matches the private key.
    pub(super) fn check_public_point(&self, point: &[u8]) -> Result<(), &'static str> {
        let given = EcdsaVerifyingKey::from_point(self.curve, point)?;
        match (given.key_der(), self.verifying.key_der()) {
            (Ok(given), Ok(own)) if given == own => Ok(()),
            _ => Err("the public key does not belong to the private key"),
        }
    }

    pub(super) fn verifying_key(&self) -> &EcdsaVerifyingKey {
        &self.verifying
    }

    pub(super) fn to_pkcs8(&self) -> Result<SecretBytes, CryptoError> {
        encoding::write_private_key(
            self.curve,
            self.scalar()?.as_ref(),
            self.signing.public_key().as_ref(),
        )
    }

    pub(super) fn to_spki(&self) -> Result<Vec<u8>, CryptoError> {
        self.verifying
            .key_der()
            .map_err(|()| CryptoError::Library("cannot encode a public key"))
    }

    pub(super) fn sign(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
    ) -> Result<Vec<u8>, CryptoError> {
        let signature = match message_type {
            // AWS-LC ignores this generator and takes nonces from its own.
            MessageType::Raw => self.signing.sign(&SystemRandom::new(), message),
            MessageType::Digest => {
                let digest = Digest::import_less_safe(message, self.curve.digest)
                    .map_err(|_| CryptoError::DigestLength(algorithm))?;
                self.signing.sign_digest(&digest)
            }
            MessageType::ExternalMu | MessageType::PreHash => {
                return Err(CryptoError::WrongSpec(self.curve.spec));
            }
        };
        signature
            .map(|signature| signature.as_ref().to_vec())
            .map_err(|_| CryptoError::Library("ECDSA signing failed"))
    }

    /// Returns the x coordinate of the shared point, with the length of a field element.
    pub(super) fn derive_shared_secret(
        &self,
        peer_public_key_der: &[u8],
    ) -> Result<SecretBytes, CryptoError> {
        let Some(algorithm) = self.curve.agreement else {
            return Err(CryptoError::WrongSpec(self.curve.spec));
        };
        let point = encoding::read_public_point(self.curve, peer_public_key_der)
            .and_then(|point| check_form(self.curve, point))
            .map_err(CryptoError::PublicKey)?;
        let peer = agreement::UnparsedPublicKey::new(algorithm, point);
        // AWS-LC checks that the point is on the curve. With cofactor 1, the only low-order point is
        // infinity, which `check_form` has rejected.
        agreement::agree(
            self.agreement_key(algorithm)?,
            peer,
            CryptoError::PublicKey(NOT_ON_CURVE),
            |secret| Ok(SecretBytes::copy_of(secret)),
        )
    }

    fn agreement_key(
        &self,
        algorithm: &'static agreement::Algorithm,
    ) -> Result<&agreement::PrivateKey, CryptoError> {
        if let Some(key) = self.agreement.get() {
            return Ok(key);
        }
        let key = agreement::PrivateKey::from_private_key(algorithm, self.scalar()?.as_ref())
            .map_err(|_| CryptoError::Library("ECDH refused a private key"))?;
        Ok(self.agreement.get_or_init(|| key))
    }

    fn scalar(&self) -> Result<EcPrivateKeyBin<'static>, CryptoError> {
        self.signing
            .private_key()
            .as_be_bytes()
            .map_err(|_| CryptoError::Library("cannot encode a private key"))
    }
}

/// A parsed ECDSA public key, validated to be on its curve.
pub(crate) struct EcdsaVerifyingKey {
    curve: &'static Curve,
    key: ParsedPublicKey,
}

impl EcdsaVerifyingKey {
    /// Parses a compressed or uncompressed point (SEC 1, 2.3.3).
    pub(super) fn from_point(curve: &'static Curve, point: &[u8]) -> Result<Self, &'static str> {
        let point = check_form(curve, point)?;
        let key = ParsedPublicKey::new(curve.verification, point).map_err(|_| NOT_ON_CURVE)?;
        Ok(Self { curve, key })
    }

    /// Parses a DER-encoded SubjectPublicKeyInfo.
    #[cfg(test)]
    pub(crate) fn from_spki(spec: kms_domain::vocabulary::KeySpec, der: &[u8]) -> Result<Self, &'static str> {
        let curve = Curve::of(spec).map_err(|_| "not an ECDSA curve")?;
        Self::from_point(curve, encoding::read_public_point(curve, der)?)
    }

    /// Verifies a DER-encoded signature over a message or its digest.
    pub(crate) fn verify(
        &self,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        let verified = match message_type {
            MessageType::Raw => self.key.verify_sig(message, signature),
            MessageType::Digest => Digest::import_less_safe(message, self.curve.digest)
                .and_then(|digest| self.key.verify_digest_sig(&digest, signature)),
            MessageType::ExternalMu | MessageType::PreHash => {
                return Err(CryptoError::WrongSpec(self.curve.spec));
            }
        };
        verified.map_err(|_| CryptoError::InvalidSignature)
    }

    fn key_der(&self) -> Result<Vec<u8>, ()> {
        let der: PublicKeyX509Der<'_> = self.key.as_der().map_err(|_| ())?;
        Ok(der.as_ref().to_vec())
    }
}

/// Accepts only compressed and uncompressed points. AWS-LC would also accept infinity and the hybrid form,
/// which RFC 5480 forbids.
fn check_form<'a>(curve: &Curve, point: &'a [u8]) -> Result<&'a [u8], &'static str> {
    let coordinates = match point.first() {
        Some(0x04) => 2,
        Some(0x02 | 0x03) => 1,
        _ => return Err(BAD_POINT),
    };
    if point.len() == 1 + coordinates * curve.scalar_bytes {
        Ok(point)
    } else {
        Err(BAD_POINT)
    }
}

/// Encodes an ECPrivateKey (RFC 5915) that holds only the scalar, from which AWS-LC computes the public key.
/// All lengths are below 128, so each takes one byte.
fn ec_private_key(scalar: &[u8]) -> SecretBytes {
    const VERSION_1: [u8; 3] = [0x02, 0x01, 0x01];
    let length = scalar.len() as u8;
    let mut der = SecretBytes::new(vec![0; 7 + scalar.len()].into_boxed_slice());
    let (header, body) = der.expose_mut().split_at_mut(7);
    header[..2].copy_from_slice(&[0x30, 5 + length]);
    header[2..5].copy_from_slice(&VERSION_1);
    header[5..].copy_from_slice(&[0x04, length]);
    body.copy_from_slice(scalar);
    der
}
