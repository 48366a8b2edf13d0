//! Wraps and unwraps the secrets of key material import: commitments to imported material, and the private
//! keys of import key pairs.

use crate::{IMPORT_WRAPPING_LABEL, IMPORT_WRAPPING_PURPOSE, Keyring, SecretContext, place, region_of};
use kms_crypto::import::ImportKeyPair;
use kms_crypto::{Fields, MaterialCommitment};
use kms_domain::State;
use kms_domain::model::key::{Key, KeyName, Material, WrappedMaterial};
use kms_domain::model::rows::{ImportParameters, Region};
use kms_domain::vocabulary::{ImportTokenId, MaterialId};
use kms_platform::errors::OperationError;

impl Keyring {
    /// Wraps the commitment to imported material under the region's current wrapping key.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the wrapping key cannot be unwrapped.
    pub fn wrap_commitment(
        &self,
        state: &State,
        key: &Key,
        material_id: MaterialId,
        commitment: &MaterialCommitment,
    ) -> Result<WrappedMaterial, OperationError> {
        let region = region_of(state)?;
        let wrapping_key = self.wrapping_key(state, region.wrapping_key)?;
        let place = place(region, key.name, material_id, key.spec, key.origin);
        let bytes = self.with_rng(|rng| wrapping_key.wrap_commitment(&place, commitment, rng))?;
        Ok(WrappedMaterial {
            wrapping_key: region.wrapping_key,
            bytes: bytes.into(),
        })
    }

    /// Unwraps the commitment of an imported material. Returns `None` if the material was not imported.
    ///
    /// # Errors
    /// If the commitment or its wrapping key cannot be unwrapped.
    pub fn unwrap_commitment(
        &self,
        state: &State,
        key: &Key,
        row: &Material,
    ) -> Result<Option<MaterialCommitment>, OperationError> {
        let Some(imported) = &row.imported else {
            return Ok(None);
        };
        let region = region_of(state)?;
        let wrapping_key = self.wrapping_key(state, imported.commitment.wrapping_key)?;
        let place = place(region, key.name, row.material_id, key.spec, key.origin);
        Ok(Some(
            wrapping_key.unwrap_commitment(&place, &imported.commitment.bytes)?,
        ))
    }

    /// Wraps the private key of an import key pair under the region's current wrapping key.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the wrapping key cannot be unwrapped.
    pub fn wrap_import_key(
        &self,
        state: &State,
        key: &KeyName,
        token: &ImportTokenId,
        pair: &ImportKeyPair,
    ) -> Result<WrappedMaterial, OperationError> {
        self.wrap_secret(state, &context(region_of(state)?, key, token), pair.bytes())
    }

    /// Unwraps the import key pair stored in `row`.
    ///
    /// # Errors
    /// If the key pair or its wrapping key cannot be unwrapped.
    pub fn unwrap_import_key(
        &self,
        state: &State,
        row: &ImportParameters,
    ) -> Result<ImportKeyPair, OperationError> {
        let context = context(region_of(state)?, &row.key, &row.id);
        let bytes = self.unwrap_secret(state, &context, &row.private_wrapped)?;
        Ok(ImportKeyPair::from_bytes(row.wrapping_key_spec, &bytes)?)
    }
}

/// Returns the context of the private key of an import key pair.
pub(crate) fn context(region: &Region, key: &KeyName, token: &ImportTokenId) -> SecretContext {
    let fields = Fields::new(IMPORT_WRAPPING_LABEL)
        .text(&region.cluster)
        .region(&region.name)
        .account(&key.account)
        .key_id(&key.key_id)
        .bytes(&token.0);
    SecretContext {
        purpose: IMPORT_WRAPPING_PURPOSE,
        fields,
    }
}
