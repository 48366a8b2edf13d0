//! Wrapping keys, which protect a region's key material in rows, the log and snapshots.

use super::{KIND_WRAPPING, SecretContext, decrypt_bound, encrypt_bound, parse_key_id, prefix};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::material::{KeyMaterial, MaterialCommitment, MaterialName};
use crate::{CryptoRng, SecretBytes, SecretKey256};
use kms_domain::vocabulary::{KeyOrigin, KeySpec, RegionName, WrappingKeyId};

const MATERIAL_LABEL: &str = "concord.kms/wrap/v1";
const MATERIAL_PURPOSE: &str = "material";
const COMMITMENT_LABEL: &str = "concord.kms/material-commitment-place/v1";
const COMMITMENT_PURPOSE: &str = "material-commitment";
const OTHER_LABEL: &str = "concord.kms/wrap-other/v1";

/// The row that wrapped key material belongs to. Unwrapping fails if any field differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MaterialContext<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The region that stores the row.
    pub region: &'a RegionName,
    /// Account, key and material.
    pub name: MaterialName,
    /// The key's spec.
    pub spec: KeySpec,
    /// The key's origin.
    pub origin: KeyOrigin,
    /// The version of the row's encoding, so that an old row is not read as a new one.
    pub row_format: u64,
}

impl MaterialContext<'_> {
    /// Returns the context of this material's commitment.
    pub fn of_commitment(&self) -> SecretContext {
        SecretContext {
            purpose: COMMITMENT_PURPOSE,
            fields: commitment_context(self),
        }
    }
}

/// A region's key that wraps key material at rest.
pub struct WrappingKey {
    id: WrappingKeyId,
    pub(crate) key: SecretKey256,
}

impl WrappingKey {
    /// Generates a wrapping key with the given id.
    pub fn generate(id: WrappingKeyId, rng: &mut dyn CryptoRng) -> Self {
        Self::from_parts(id, SecretKey256::random(rng))
    }

    pub(crate) const fn from_parts(id: WrappingKeyId, key: SecretKey256) -> Self {
        Self { id, key }
    }

    /// The key's id.
    pub const fn id(&self) -> WrappingKeyId {
        self.id
    }

    /// Wraps key material, binding it to `context`.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap_material(
        &self,
        context: &MaterialContext<'_>,
        material: &KeyMaterial,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        self.wrap_material_bytes(context, material.bytes(), rng)
    }

    /// Like [`WrappingKey::wrap_material`], for bytes that need not be valid for the key's spec.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap_material_bytes(
        &self,
        context: &MaterialContext<'_>,
        bytes: &[u8],
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        encrypt_bound(
            &self.key,
            &self.prefix(),
            &self.bound_material(context),
            bytes,
            rng,
        )
    }

    /// Like [`WrappingKey::unwrap_material`], without parsing the plaintext.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] for every failure.
    pub fn unwrap_material_bytes(
        &self,
        context: &MaterialContext<'_>,
        wrapped: &[u8],
    ) -> Result<SecretBytes, CryptoError> {
        decrypt_bound(&self.key, &self.prefix(), &self.bound_material(context), wrapped)
    }

    /// Unwraps the output of [`WrappingKey::wrap_material`].
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] if decryption fails. [`CryptoError::StoredFormat`] or
    /// [`CryptoError::SpecNotSupported`] if the plaintext is not valid material for the spec.
    pub fn unwrap_material(
        &self,
        context: &MaterialContext<'_>,
        wrapped: &[u8],
    ) -> Result<KeyMaterial, CryptoError> {
        KeyMaterial::from_bytes(context.spec, &self.unwrap_material_bytes(context, wrapped)?)
    }

    /// Wraps a commitment, binding it to the cluster, region and name of its material.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap_commitment(
        &self,
        context: &MaterialContext<'_>,
        commitment: &MaterialCommitment,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        let context = commitment_context(context);
        self.wrap(COMMITMENT_PURPOSE, context.as_bytes(), commitment.as_bytes(), rng)
    }

    /// Unwraps the output of [`WrappingKey::wrap_commitment`].
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] for every failure.
    pub fn unwrap_commitment(
        &self,
        context: &MaterialContext<'_>,
        wrapped: &[u8],
    ) -> Result<MaterialCommitment, CryptoError> {
        let context = commitment_context(context);
        let bytes = self.unwrap(COMMITMENT_PURPOSE, context.as_bytes(), wrapped)?;
        let bytes = bytes.expose().try_into().map_err(|_| CryptoError::Unwrap)?;
        Ok(MaterialCommitment::from_bytes(bytes))
    }

    /// Wraps another secret of the replicated state, such as an import's private key. It is bound to
    /// `purpose` and to `aad`, the encoded [`Fields`] of its context.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap(
        &self,
        purpose: &str,
        aad: &[u8],
        bytes: &[u8],
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        encrypt_bound(
            &self.key,
            &self.prefix(),
            &self.bound_other(purpose, aad),
            bytes,
            rng,
        )
    }

    /// Unwraps the output of [`WrappingKey::wrap`], given the same `purpose` and `aad`.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] for every failure.
    pub fn unwrap(&self, purpose: &str, aad: &[u8], wrapped: &[u8]) -> Result<SecretBytes, CryptoError> {
        decrypt_bound(
            &self.key,
            &self.prefix(),
            &self.bound_other(purpose, aad),
            wrapped,
        )
    }

    /// Returns the unauthenticated id of the wrapping key that wrapped these bytes.
    ///
    /// # Errors
    /// [`CryptoError::StoredFormat`] if they do not have a wrapping key's prefix.
    pub fn id_of(wrapped: &[u8]) -> Result<WrappingKeyId, CryptoError> {
        parse_key_id(KIND_WRAPPING, wrapped).map(u64::from_be_bytes)
    }

    fn prefix(&self) -> Vec<u8> {
        prefix(KIND_WRAPPING, &self.id.to_be_bytes())
    }

    pub(super) fn bound_material(&self, context: &MaterialContext<'_>) -> Fields {
        let fields = Fields::new(MATERIAL_LABEL)
            .text(context.cluster)
            .region(context.region);
        context
            .name
            .append_to(fields)
            .text(context.spec.as_str())
            .text(context.origin.as_str())
            .text(MATERIAL_PURPOSE)
            .number(self.id)
            .number(context.row_format)
    }

    fn bound_other(&self, purpose: &str, aad: &[u8]) -> Fields {
        Fields::new(OTHER_LABEL).text(purpose).bytes(aad).number(self.id)
    }
}

/// Returns a commitment's context. It omits the spec, origin and row format, because a commitment does not
/// depend on how the row is encoded.
fn commitment_context(context: &MaterialContext<'_>) -> Fields {
    let fields = Fields::new(COMMITMENT_LABEL)
        .text(context.cluster)
        .region(context.region);
    context.name.append_to(fields)
}
