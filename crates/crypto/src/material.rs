//! Key material: the secret bytes of a KMS key, their identifier, and the commitment used to recognize them.

use crate::ber::private_key_to_der;
use crate::ecc::EccMaterial;
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::hmac::HmacMaterial;
use crate::kmip::KmipMaterial;
use crate::ml_dsa::MlDsaMaterial;
use crate::ml_kem::MlKemMaterial;
use crate::rsa::RsaMaterial;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use aws_lc_rs::hmac as aws_hmac;
use kms_domain::vocabulary::{AccountId, KeyId, KeySpec, MaterialId};
use subtle::ConstantTimeEq;

const COMMITMENT_LABEL: &str = "concord.kms/material-commitment/v1";
const ID_LABEL: &str = "concord.kms/material-id/v1";

/// Identifies one version of a key's material in all regions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MaterialName {
    /// The account that owns the key.
    pub account: AccountId,
    /// The key's id.
    pub key_id: KeyId,
    /// The id of the material within the key.
    pub material_id: MaterialId,
}

impl MaterialName {
    pub(crate) fn append_to(&self, fields: Fields) -> Fields {
        fields
            .account(&self.account)
            .key_id(&self.key_id)
            .material_id(&self.material_id)
    }
}

/// Material of a SYMMETRIC_DEFAULT key: 256 bits, used only to derive a key for each message.
pub struct SymmetricMaterial(pub(crate) SecretKey256);

impl SymmetricMaterial {
    /// Derives the id of imported material: `HMAC-SHA256(material, label || account || key id)`. The id is public, and
    /// allows testing a guess of the material, as any ciphertext does.
    pub fn derive_id(&self, account: &AccountId, key_id: &KeyId) -> MaterialId {
        let fields = Fields::new(ID_LABEL).account(account).key_id(key_id);
        MaterialId(hmac_sha256(self.0.expose(), &fields))
    }
}

/// The material of a KMS key, with one variant per family of key specs.
pub enum KeyMaterial {
    /// SYMMETRIC_DEFAULT.
    Symmetric(SymmetricMaterial),
    /// RSA_2048, RSA_3072, RSA_4096.
    Rsa(RsaMaterial),
    /// The ECC specs, Edwards25519 included.
    Ecc(EccMaterial),
    /// The HMAC specs.
    Hmac(HmacMaterial),
    /// The ML-DSA specs.
    MlDsa(MlDsaMaterial),
    /// The ML-KEM specs.
    MlKem(MlKemMaterial),
    /// The value of a KMIP object.
    Kmip(KmipMaterial),
}

impl KeyMaterial {
    /// Generates key material. RSA takes between 50 ms and several seconds of CPU time. Symmetric keys and
    /// seeds come from `rng`. AWS-LC generates RSA, ECDSA and ML-KEM keys with its own generator.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn generate(spec: KeySpec, rng: &mut dyn CryptoRng) -> Result<Self, CryptoError> {
        match family(spec) {
            Family::Symmetric => Ok(Self::Symmetric(SymmetricMaterial(SecretKey256::random(rng)))),
            Family::Rsa => RsaMaterial::generate(spec).map(Self::Rsa),
            Family::Ecc => EccMaterial::generate(spec, rng).map(Self::Ecc),
            Family::Hmac => HmacMaterial::generate(spec, rng).map(Self::Hmac),
            Family::MlDsa => MlDsaMaterial::generate(spec, rng).map(Self::MlDsa),
            Family::MlKem => MlKemMaterial::generate(spec, rng).map(Self::MlKem),
            Family::Kmip => Err(CryptoError::SpecNotSupported(spec)),
        }
    }

    /// Parses the output of [`KeyMaterial::bytes`].
    ///
    /// # Errors
    /// [`CryptoError::StoredFormat`] if the bytes are not valid material for this spec.
    pub fn from_bytes(spec: KeySpec, bytes: &SecretBytes) -> Result<Self, CryptoError> {
        Self::from_slice(spec, bytes.expose())
    }

    pub(crate) fn from_slice(spec: KeySpec, bytes: &[u8]) -> Result<Self, CryptoError> {
        match family(spec) {
            Family::Symmetric => SecretKey256::copy_of(bytes)
                .map(|key| Self::Symmetric(SymmetricMaterial(key)))
                .ok_or(CryptoError::StoredFormat(
                    "symmetric key material must be 32 bytes",
                )),
            Family::Rsa => RsaMaterial::from_stored(spec, bytes).map(Self::Rsa),
            Family::Ecc => EccMaterial::from_stored(spec, bytes).map(Self::Ecc),
            Family::Hmac => HmacMaterial::from_stored(spec, bytes).map(Self::Hmac),
            Family::MlDsa => MlDsaMaterial::from_stored(spec, bytes).map(Self::MlDsa),
            Family::MlKem => MlKemMaterial::from_stored(spec, bytes).map(Self::MlKem),
            Family::Kmip => KmipMaterial::from_stored(bytes).map(Self::Kmip),
        }
    }

    /// Parses and validates imported key material:
    ///
    /// - SYMMETRIC_DEFAULT: 32 bytes.
    /// - RSA and ECC: PKCS#8 (RFC 5958) in DER or BER. Sizes and exponents are checked, the public key must
    ///   match the private key, and points must be on the curve.
    /// - HMAC: at least the digest length and at most 128 bytes.
    ///
    /// # Errors
    /// [`CryptoError::ImportedMaterial`] with a reason that contains no key bytes, or
    /// [`CryptoError::SpecNotSupported`] for ML-DSA and ML-KEM, which cannot be imported.
    pub fn import(spec: KeySpec, bytes: &SecretBytes) -> Result<Self, CryptoError> {
        let der = || {
            let der = private_key_to_der(bytes.expose());
            der.unwrap_or_else(|| SecretBytes::copy_of(bytes.expose()))
        };
        match family(spec) {
            Family::Symmetric => SecretKey256::copy_of(bytes.expose())
                .map(|key| Self::Symmetric(SymmetricMaterial(key)))
                .ok_or(CryptoError::ImportedMaterial(
                    "symmetric key material must be 32 bytes",
                )),
            Family::Rsa => RsaMaterial::import(spec, der().expose()).map(Self::Rsa),
            Family::Ecc => EccMaterial::import(spec, der().expose()).map(Self::Ecc),
            Family::Hmac => HmacMaterial::import(spec, bytes.expose()).map(Self::Hmac),
            Family::MlDsa | Family::MlKem | Family::Kmip => Err(CryptoError::SpecNotSupported(spec)),
        }
    }

    /// The spec of the key that holds this material.
    pub const fn spec(&self) -> KeySpec {
        match self {
            Self::Symmetric(_) => KeySpec::SymmetricDefault,
            Self::Rsa(material) => material.spec(),
            Self::Ecc(material) => material.spec(),
            Self::Hmac(material) => material.spec(),
            Self::MlDsa(material) => material.spec(),
            Self::MlKem(material) => material.spec(),
            Self::Kmip(_) => KeySpec::Kmip,
        }
    }

    /// The material if it is symmetric.
    pub const fn as_symmetric(&self) -> Option<&SymmetricMaterial> {
        match self {
            Self::Symmetric(material) => Some(material),
            _ => None,
        }
    }

    /// Returns the public key as a DER-encoded SubjectPublicKeyInfo (RFC 5280), or `None` for symmetric and
    /// HMAC keys.
    pub fn public_key_der(&self) -> Option<&[u8]> {
        match self {
            Self::Symmetric(_) | Self::Hmac(_) | Self::Kmip(_) => None,
            Self::Rsa(material) => Some(material.public_key_der()),
            Self::Ecc(material) => Some(material.public_key_der()),
            Self::MlDsa(material) => Some(material.public_key_der()),
            Self::MlKem(material) => Some(material.public_key_der()),
        }
    }

    /// Returns the secret bytes in the encoding used for storage and replication:
    ///
    /// - SYMMETRIC_DEFAULT and HMAC: the raw key.
    /// - RSA and ECC: canonical PKCS#8 DER.
    /// - ML-DSA: the 32-byte seed.
    /// - ML-KEM: the decapsulation key followed by the encapsulation key.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Symmetric(material) => material.0.expose(),
            Self::Rsa(material) => material.bytes(),
            Self::Ecc(material) => material.bytes(),
            Self::Hmac(material) => material.bytes(),
            Self::MlDsa(material) => material.bytes(),
            Self::MlKem(material) => material.bytes(),
            Self::Kmip(material) => material.export(),
        }
    }

    /// Computes the commitment to this material under `name`.
    pub fn commitment(&self, name: &MaterialName) -> MaterialCommitment {
        MaterialCommitment::of(self.bytes(), name)
    }
}

/// The family of a key spec, which determines the type of its material.
enum Family {
    Symmetric,
    Rsa,
    Ecc,
    Hmac,
    MlDsa,
    MlKem,
    Kmip,
}

const fn family(spec: KeySpec) -> Family {
    match spec {
        KeySpec::SymmetricDefault => Family::Symmetric,
        KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096 => Family::Rsa,
        KeySpec::EccNistP256
        | KeySpec::EccNistP384
        | KeySpec::EccNistP521
        | KeySpec::EccSecgP256k1
        | KeySpec::EccNistEdwards25519 => Family::Ecc,
        KeySpec::Hmac224 | KeySpec::Hmac256 | KeySpec::Hmac384 | KeySpec::Hmac512 => Family::Hmac,
        KeySpec::MlDsa44 | KeySpec::MlDsa65 | KeySpec::MlDsa87 => Family::MlDsa,
        KeySpec::MlKem512 | KeySpec::MlKem768 | KeySpec::MlKem1024 => Family::MlKem,
        KeySpec::Kmip => Family::Kmip,
    }
}

/// A commitment to key material: `HMAC-SHA256(material, label || account || key id || material id)`.
///
/// It verifies that replicated or reimported material is unchanged without revealing the material. It does
/// allow testing a guess, so it is always stored and sent encrypted.
#[derive(Clone, Copy)]
pub struct MaterialCommitment([u8; Self::BYTES]);

impl MaterialCommitment {
    /// Length in bytes.
    pub const BYTES: usize = 32;

    /// Creates a commitment from its stored bytes.
    pub const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        Self(bytes)
    }

    /// The 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }

    /// Compares two commitments in constant time.
    pub fn ct_eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }

    fn of(material: &[u8], name: &MaterialName) -> Self {
        let fields = name.append_to(Fields::new(COMMITMENT_LABEL));
        Self(hmac_sha256(material, &fields))
    }
}

fn hmac_sha256(material: &[u8], fields: &Fields) -> [u8; 32] {
    let key = aws_hmac::Key::new(aws_hmac::HMAC_SHA256, material);
    let tag = aws_hmac::sign(&key, fields.as_bytes());

    let mut bytes = [0; 32];
    bytes.copy_from_slice(tag.as_ref());
    bytes
}
