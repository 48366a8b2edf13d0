//! Wraps the secrets in rows, and moves them from one wrapping key to another without parsing them.

use crate::{Keyring, access_keys, import, key_stores, place, proxy_credentials, region_of};
use kms_crypto::wrap::{MacKeys, MaterialContext, SecretContext, WrappingKey};
use kms_crypto::{CryptoError, CryptoRng, SecretBytes};
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::{Key, KeyName, Material, WrappedMaterial};
use kms_domain::vocabulary::{KeyOrigin, KeySpec, MaterialId};
use kms_domain::{KmsError, Row, State};
use kms_platform::errors::OperationError;

/// What one secret of a row is bound to.
enum Context<'a> {
    Material(MaterialContext<'a>),
    Other(SecretContext),
}

impl Context<'_> {
    fn wrap(&self, key: &WrappingKey, bytes: &[u8], rng: &mut dyn CryptoRng) -> Result<Vec<u8>, CryptoError> {
        match self {
            Self::Material(context) => key.wrap_material_bytes(context, bytes, rng),
            Self::Other(context) => key.wrap(context.purpose, context.fields.as_bytes(), bytes, rng),
        }
    }

    fn unwrap(&self, key: &WrappingKey, wrapped: &[u8]) -> Result<SecretBytes, CryptoError> {
        match self {
            Self::Material(context) => key.unwrap_material_bytes(context, wrapped),
            Self::Other(context) => key.unwrap(context.purpose, context.fields.as_bytes(), wrapped),
        }
    }
}

/// Returns the context of each secret in [`Row::wrapped`], in the same order. Every kind of row that has
/// secrets must be listed here, or its wrapping key can never retire.
fn contexts<'a>(state: &'a State, row: &Row) -> Result<Vec<Context<'a>>, OperationError> {
    let region = region_of(state)?;
    let (material, others) = match row {
        Row::Material(row) => {
            let (key, _) = state.existing_key(&row.key)?;
            let material = place(region, key.name, row.material_id, key.spec, key.origin);
            let commitment = row.imported.iter().map(|_| material.of_commitment());
            (row.wrapped.as_ref().map(|_| material), commitment.collect())
        }
        Row::ImportParameters(row) => (None, vec![import::context(region, &row.key, &row.id)]),
        Row::AccessKey(row) => (None, access_keys::contexts(region, row)),
        Row::KeyStore(row) => (None, key_stores::contexts(region, row)),
        Row::ProxyStore(row) => (None, proxy_credentials::contexts(region, row)),
        Row::KeyHierarchy(_) => (None, vec![MacKeys::context(region)]),
        _ => (None, Vec::new()),
    };
    let others = others.into_iter().map(Context::Other);
    let contexts: Vec<_> = material
        .map(Context::Material)
        .into_iter()
        .chain(others)
        .collect();
    if contexts.len() == row.wrapped().len() {
        Ok(contexts)
    } else {
        Err(KmsError::Internal("the contexts of a row's secrets are unknown".to_owned()).into())
    }
}

impl Keyring {
    /// Wraps a secret under the region's current wrapping key.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the wrapping key cannot be unwrapped.
    pub fn wrap_secret(
        &self,
        state: &State,
        context: &SecretContext,
        bytes: &[u8],
    ) -> Result<WrappedMaterial, OperationError> {
        self.wrap_in(state, &Context::Other(context.clone()), bytes)
    }

    /// Unwraps the output of [`Keyring::wrap_secret`].
    ///
    /// # Errors
    /// If the secret or its wrapping key cannot be unwrapped.
    pub fn unwrap_secret(
        &self,
        state: &State,
        context: &SecretContext,
        wrapped: &WrappedMaterial,
    ) -> Result<SecretBytes, OperationError> {
        self.unwrap_in(state, &Context::Other(context.clone()), wrapped)
    }

    /// Wraps key material that this service cannot interpret, such as a copy that an HSM has wrapped.
    ///
    /// # Errors
    /// As [`Keyring::wrap_secret`].
    pub fn wrap_opaque_material(
        &self,
        state: &State,
        key: KeyName,
        material_id: MaterialId,
        spec: KeySpec,
        origin: KeyOrigin,
        bytes: &[u8],
    ) -> Result<WrappedMaterial, OperationError> {
        let context = place(region_of(state)?, key, material_id, spec, origin);
        self.wrap_in(state, &Context::Material(context), bytes)
    }

    /// Unwraps the output of [`Keyring::wrap_opaque_material`].
    ///
    /// # Errors
    /// As [`Keyring::unwrap_material`].
    pub fn unwrap_opaque_material(
        &self,
        state: &State,
        key: &Key,
        row: &Material,
    ) -> Result<SecretBytes, OperationError> {
        let Some(wrapped) = &row.wrapped else {
            let (_, arn) = state.existing_key(&key.name)?;
            return Err(KmsError::InvalidState(arn, StateProblem::PendingImport).into());
        };
        let context = place(region_of(state)?, key.name, row.material_id, key.spec, key.origin);
        self.unwrap_in(state, &Context::Material(context), wrapped)
    }

    /// Checks that every secret of a row can be unwrapped.
    ///
    /// # Errors
    /// As [`Keyring::unwrap_secret`].
    pub fn verify_row(&self, state: &State, row: &Row) -> Result<(), OperationError> {
        for (context, wrapped) in contexts(state, row)?.iter().zip(row.wrapped()) {
            self.unwrap_in(state, context, wrapped)?;
        }
        Ok(())
    }

    /// Returns the secrets of a row under the current wrapping key. Each result is unwrapped and compared
    /// first, because it will replace the only copy.
    ///
    /// # Errors
    /// As [`Keyring::unwrap_secret`].
    pub fn rewrap_row(&self, state: &State, row: &Row) -> Result<Vec<WrappedMaterial>, OperationError> {
        let rewrap = |(context, wrapped): (&Context<'_>, &WrappedMaterial)| {
            let secret = self.unwrap_in(state, context, wrapped)?;
            let rewrapped = self.wrap_in(state, context, secret.expose())?;
            if self.unwrap_in(state, context, &rewrapped)?.ct_eq(&secret) {
                Ok(rewrapped)
            } else {
                Err(OperationError::from(CryptoError::Unwrap))
            }
        };
        contexts(state, row)?
            .iter()
            .zip(row.wrapped())
            .map(rewrap)
            .collect()
    }

    /// Wraps the bytes and the commitment of a material under the current wrapping key. The material belongs to
    /// `stored`, an earlier state that `source` opens.
    ///
    /// # Errors
    /// As [`Keyring::unwrap_material`].
    pub fn rewrap_from(
        &self,
        state: &State,
        source: &Self,
        stored: &State,
        material: &mut Material,
    ) -> Result<(), OperationError> {
        let contexts = contexts(stored, &Row::Material(material.clone().into()))?;
        let commitment = material
            .imported
            .as_mut()
            .map(|imported| &mut imported.commitment);

        for (context, wrapped) in contexts.iter().zip(material.wrapped.iter_mut().chain(commitment)) {
            let secret = source.unwrap_in(stored, context, wrapped)?;
            *wrapped = self.wrap_in(state, context, secret.expose())?;
        }
        Ok(())
    }

    /// Whether `stored`, which `source` opens, stems from the same bootstrap as `state`. Only then does it
    /// have the same MAC keys, which outlive every rotation and restore.
    ///
    /// # Errors
    /// If the MAC keys of either state cannot be unwrapped.
    pub fn is_same_installation(
        &self,
        state: &State,
        source: &Self,
        stored: &State,
    ) -> Result<bool, OperationError> {
        let own = self.mac_keys(state)?;
        let other = source.mac_keys(stored)?;
        Ok(own.ct_eq(&other))
    }

    fn wrap_in(
        &self,
        state: &State,
        context: &Context<'_>,
        bytes: &[u8],
    ) -> Result<WrappedMaterial, OperationError> {
        let key = self.wrapping_key(state, region_of(state)?.wrapping_key)?;
        Ok(WrappedMaterial {
            wrapping_key: key.id(),
            bytes: self.with_rng(|rng| context.wrap(&key, bytes, rng))?.into(),
        })
    }

    fn unwrap_in(
        &self,
        state: &State,
        context: &Context<'_>,
        wrapped: &WrappedMaterial,
    ) -> Result<SecretBytes, OperationError> {
        let key = self.wrapping_key(state, wrapped.wrapping_key)?;
        Ok(context.unwrap(&key, &wrapped.bytes)?)
    }
}
