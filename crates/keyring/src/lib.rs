//! The region's own keys: the wrapping keys for key material, the HPKE keys that decrypt material from other
//! regions, and the signing key.
//!
//! The state stores these keys wrapped under the root key. The keyring unwraps them on first use and keeps
//! them in locked memory until they retire or the process exits. It performs no authorization.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access_keys;
pub mod cache;
mod generate;
mod import;
mod key_stores;
pub mod new_access_key;
mod proxy_credentials;
mod roots;
pub mod seal;
mod secrets;
mod sessions;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(test)]
mod tests;

pub use roots::StorageRoot;
pub use sessions::TokenKey;

pub use generate::HPKE_VALIDITY_DAYS;

use kms_crypto::kmip::KmipMaterial;
use kms_crypto::region::{HpkeKeyPair, RegionSigningKey, handover_fields};
use kms_crypto::wrap::{MacKeys, MaterialContext, RootKey, RootKeyId, SecretContext, WrappingKey};
use kms_crypto::{BufferedRng, CryptoError, CryptoRng, Fields, KeyMaterial, MaterialName};
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::{Key, KeyName, Material, WrappedMaterial};
use kms_domain::model::multi_region::HandoverProof;
use kms_domain::model::rows::{HpkeKeyRow, MATERIAL_ROW_FORMAT, Region, WrappingKeyRow};
use kms_domain::vocabulary::{Epoch, HpkeKeyId, Incarnation, KeyOrigin, KeySpec, MaterialId, WrappingKeyId};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_replication::{KeyRing, KeyRingError};
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use roots::Roots;
use sessions::PeerKeys;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const HPKE_PURPOSE: &str = "hpke-private";
const SIGNING_PURPOSE: &str = "region-signing";
const PLACE_LABEL: &str = "concord.kms/region-private/v1";
const IMPORT_WRAPPING_PURPOSE: &str = "import-wrapping-private";
const IMPORT_WRAPPING_LABEL: &str = "concord.kms/import-wrapping-place/v1";

/// The keys unwrapped so far. The bytes of a key id never change, even when the root key does.
#[derive(Default)]
struct KeyCache {
    wrapping: BTreeMap<WrappingKeyId, Arc<WrappingKey>>,
    hpke: BTreeMap<HpkeKeyId, Arc<HpkeKeyPair>>,
    signing: BTreeMap<Incarnation, Arc<RegionSigningKey>>,
    mac: Option<Arc<MacKeys>>,
}

/// The root key and the region keys that it protects, unwrapped on first use.
pub struct Keyring {
    roots: Mutex<Roots>,
    cache: Mutex<KeyCache>,
    peer_keys: PeerKeys,
}

impl Keyring {
    /// Creates a keyring from the region's root key.
    pub fn new(root: impl Into<Arc<RootKey>>) -> Self {
        Self {
            roots: Mutex::new(Roots {
                current: root.into(),
                others: BTreeMap::new(),
            }),
            cache: Mutex::default(),
            peer_keys: PeerKeys::new(),
        }
    }

    /// Returns the region's MAC keys. They are the same on all nodes, and survive every rotation.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the wrapping key cannot be unwrapped.
    pub fn mac_keys(&self, state: &State) -> Result<Arc<MacKeys>, OperationError> {
        if let Some(cached) = &self.cache().mac {
            return Ok(Arc::clone(cached));
        }
        let region = region_of(state)?;
        let keys = Arc::new(match state.key_hierarchy() {
            Some(row) => {
                let key = self.wrapping_key(state, row.mac_keys.wrapping_key)?;
                MacKeys::unwrap(&key, region, &row.mac_keys.bytes)?
            }
            None => {
                let root = self.root_of(state)?;
                let key = self.wrapping_key(state, region.wrapping_key)?;
                MacKeys::derive(&root, &key, &region.cluster)?
            }
        });
        self.cache().mac = Some(Arc::clone(&keys));
        Ok(keys)
    }

    /// Calls `use_it` with the operating system's random number generator.
    pub fn with_rng<T>(&self, use_it: impl FnOnce(&mut dyn CryptoRng) -> T) -> T {
        use_it(&mut UnwrapErr(SysRng))
    }

    /// Returns the operating system's generator for one request that needs about `expected_bytes` in many
    /// pieces.
    pub fn buffered_rng(&self, expected_bytes: usize) -> Box<dyn CryptoRng + Send> {
        Box::new(BufferedRng::new(UnwrapErr(SysRng), expected_bytes))
    }

    /// Random bytes for ids. Not for secrets: the array is not zeroized.
    pub fn random_bytes<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.with_rng(|rng| rng.fill_bytes(&mut bytes));
        bytes
    }

    /// Generates key material with a random id and wraps it under the region's current wrapping key.
    ///
    /// # Errors
    /// If the region is not bootstrapped, the spec is unsupported, or the wrapping key cannot be unwrapped.
    pub fn generate_material(
        &self,
        state: &State,
        key: KeyName,
        spec: KeySpec,
        origin: KeyOrigin,
    ) -> Result<(MaterialId, WrappedMaterial), OperationError> {
        let material_id = MaterialId(self.random_bytes());
        let material = self.with_rng(|rng| KeyMaterial::generate(spec, rng))?;
        let wrapped = self.wrap_material(state, key, material_id, origin, &material)?;
        Ok((material_id, wrapped))
    }

    /// Wraps material under the region's current wrapping key.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the wrapping key cannot be unwrapped.
    pub fn wrap_material(
        &self,
        state: &State,
        key: KeyName,
        material_id: MaterialId,
        origin: KeyOrigin,
        material: &KeyMaterial,
    ) -> Result<WrappedMaterial, OperationError> {
        let region = region_of(state)?;
        let wrapping_key = self.wrapping_key(state, region.wrapping_key)?;
        let place = place(region, key, material_id, material.spec(), origin);
        let bytes = self.with_rng(|rng| wrapping_key.wrap_material(&place, material, rng))?;
        Ok(WrappedMaterial {
            wrapping_key: region.wrapping_key,
            bytes: bytes.into(),
        })
    }

    /// Unwraps one material of `key`.
    ///
    /// # Errors
    /// If the material is imported and its bytes are not in this region, or if the material or its wrapping
    /// key is corrupt or was wrapped under another root key.
    pub fn unwrap_material(
        &self,
        state: &State,
        key: &Key,
        row: &Material,
    ) -> Result<KeyMaterial, OperationError> {
        let region = region_of(state)?;
        let Some(wrapped) = &row.wrapped else {
            let (_, arn) = state.existing_key(&key.name)?;
            return Err(KmsError::InvalidState(arn, StateProblem::PendingImport).into());
        };
        let wrapping_key = self.wrapping_key(state, wrapped.wrapping_key)?;
        let place = place(region, key.name, row.material_id, key.spec, key.origin);
        Ok(wrapping_key.unwrap_material(&place, &wrapped.bytes)?)
    }

    /// Unwraps the value of a KMIP object.
    ///
    /// # Errors
    /// If `key` is a KMS key, or if the value or its wrapping key cannot be unwrapped.
    pub fn unwrap_kmip_object(&self, state: &State, key: &Key) -> Result<KmipMaterial, OperationError> {
        let row = key.current_material.and_then(|id| state.material(&key.name, &id));
        let (id, wrapped) = row
            .and_then(|row| Some((row.material_id, row.wrapped.as_ref()?)))
            .ok_or(CryptoError::StoredFormat("a KMIP object has no value"))?;
        let wrapping_key = self.wrapping_key(state, wrapped.wrapping_key)?;
        let place = place(region_of(state)?, key.name, id, key.spec, key.origin);
        Ok(KmipMaterial::unwrap(&wrapping_key, &place, &wrapped.bytes)?)
    }

    /// Returns the wrapping key with this id.
    ///
    /// # Errors
    /// If the key does not exist or cannot be unwrapped.
    pub fn wrapping_key(&self, state: &State, id: WrappingKeyId) -> Result<Arc<WrappingKey>, OperationError> {
        let row = state
            .wrapping_key(id)
            .ok_or_else(|| missing("wrapping key", id))?;
        self.unwrap_wrapping_key(region_of(state)?, row).map_err(|error| {
            // A node that lacks a new root key obtains it shortly, so the caller should retry.
            let lacking = self.required_root(RootKeyId(row.root_key_id)).err();
            lacking.unwrap_or_else(|| error.into())
        })
    }

    /// Returns the region's HPKE key pair with this id.
    ///
    /// # Errors
    /// If the key does not exist or cannot be unwrapped.
    pub fn hpke_key_pair(&self, state: &State, id: HpkeKeyId) -> Result<Arc<HpkeKeyPair>, OperationError> {
        let row = state.hpke_key(id).ok_or_else(|| missing("HPKE key", id))?;
        Ok(self.unwrap_hpke_key(region_of(state)?, row)?)
    }

    /// Returns the signing key of the region's current incarnation.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the key cannot be unwrapped.
    pub fn signing_key(&self, state: &State) -> Result<Arc<RegionSigningKey>, OperationError> {
        Ok(self.unwrap_signing_key(region_of(state)?)?)
    }

    fn unwrap_wrapping_key(
        &self,
        region: &Region,
        row: &WrappingKeyRow,
    ) -> Result<Arc<WrappingKey>, CryptoError> {
        if let Some(cached) = self.cache().wrapping.get(&row.id) {
            return Ok(Arc::clone(cached));
        }
        let cluster = &region.cluster;
        let name = &region.name;
        let key =
            self.root_that_wrapped(&row.wrapped)?
                .unwrap_wrapping_key(cluster, name, row.id, &row.wrapped)?;
        let key = Arc::new(key);
        self.cache().wrapping.insert(row.id, Arc::clone(&key));
        Ok(key)
    }

    fn unwrap_hpke_key(&self, region: &Region, row: &HpkeKeyRow) -> Result<Arc<HpkeKeyPair>, CryptoError> {
        if let Some(cached) = self.cache().hpke.get(&row.id) {
            return Ok(Arc::clone(cached));
        }
        let place = private_place(region).number(row.id);
        let seed = self.root_that_wrapped(&row.private_wrapped)?.unwrap(
            HPKE_PURPOSE,
            place.as_bytes(),
            &row.private_wrapped,
        )?;
        let pair = Arc::new(HpkeKeyPair::from_private_bytes(row.id, &seed)?);
        if pair.public().to_bytes() != row.public[..] {
            return Err(CryptoError::StoredFormat(
                "an HPKE private key does not match its public key",
            ));
        }
        self.cache().hpke.insert(row.id, Arc::clone(&pair));
        Ok(pair)
    }

    fn unwrap_signing_key(&self, region: &Region) -> Result<Arc<RegionSigningKey>, CryptoError> {
        if let Some(cached) = self.cache().signing.get(&region.incarnation) {
            return Ok(Arc::clone(cached));
        }
        let place = private_place(region);
        let wrapped = &region.signing_private_wrapped;
        let seed = self
            .root_that_wrapped(wrapped)?
            .unwrap(SIGNING_PURPOSE, place.as_bytes(), wrapped)?;
        let key = Arc::new(RegionSigningKey::from_private_bytes(&seed)?);
        if *key.verifying_key().as_bytes() != region.signing_public {
            return Err(CryptoError::StoredFormat(
                "the region's signing key does not match its public key",
            ));
        }
        self.cache().signing.insert(region.incarnation, Arc::clone(&key));
        Ok(key)
    }

    /// Signs the handover of a key's primary role from epoch `from` to epoch `to`.
    ///
    /// # Errors
    /// The same as [`Keyring::signing_key`].
    pub fn sign_handover(
        &self,
        state: &State,
        key: &KeyName,
        from: Epoch,
        to: Epoch,
    ) -> Result<HandoverProof, OperationError> {
        let region = region_of(state)?;
        let fields = handover_fields(&region.cluster, &key.account, &key.key_id, &from, &to);
        let signature = self.signing_key(state)?.sign(&fields)?;
        Ok(HandoverProof {
            from,
            to,
            signature: signature.0.to_vec().into(),
        })
    }

    /// Checks that this node has the region's root key, by unwrapping the signing key and the current wrapping
    /// key. A matching id proves nothing, because an operator can give an empty node any key under any id.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the key cannot be unwrapped.
    pub fn check_root_key(&self, state: &State) -> Result<(), OperationError> {
        let region = region_of(state)?;
        self.wrapping_key(state, region.wrapping_key)?;
        self.signing_key(state).map(drop)
    }

    fn cache(&self) -> MutexGuard<'_, KeyCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Gives replication the same cached keys, for re-encrypting material.
impl KeyRing for Keyring {
    fn wrapping_key(&self, region: &Region, row: &WrappingKeyRow) -> Result<Arc<WrappingKey>, KeyRingError> {
        self.unwrap_wrapping_key(region, row).map_err(key_ring_error)
    }

    fn signing_key(&self, region: &Region) -> Result<Arc<RegionSigningKey>, KeyRingError> {
        self.unwrap_signing_key(region).map_err(key_ring_error)
    }

    fn hpke_key(&self, region: &Region, row: &HpkeKeyRow) -> Result<Arc<HpkeKeyPair>, KeyRingError> {
        self.unwrap_hpke_key(region, row).map_err(key_ring_error)
    }
}

fn key_ring_error(error: CryptoError) -> KeyRingError {
    KeyRingError(error.to_string())
}

/// Returns this region's row, or an error if the region has not been bootstrapped.
fn region_of(state: &State) -> Result<&Region, OperationError> {
    state.region().map(|region| &**region).ok_or_else(|| {
        OperationError::Unavailable(
            "this region has not been bootstrapped: run `kmsctl region bootstrap`".to_owned(),
        )
    })
}

fn missing(what: &str, id: u64) -> OperationError {
    KmsError::Internal(format!("{what} {id} is missing from the state")).into()
}

fn place(
    region: &Region,
    key: KeyName,
    material_id: MaterialId,
    spec: KeySpec,
    origin: KeyOrigin,
) -> MaterialContext<'_> {
    let name = MaterialName {
        account: key.account,
        key_id: key.key_id,
        material_id,
    };
    MaterialContext {
        cluster: &region.cluster,
        region: &region.name,
        name,
        spec,
        origin,
        row_format: MATERIAL_ROW_FORMAT,
    }
}

/// The associated data that binds a wrapped private key to its cluster, region and incarnation.
fn private_place(region: &Region) -> Fields {
    Fields::new(PLACE_LABEL)
        .text(&region.cluster)
        .region(&region.name)
        .incarnation(&region.incarnation)
}

/// The region-independent name of a key material.
pub fn material_name(row: &Material) -> MaterialName {
    MaterialName {
        account: row.key.account,
        key_id: row.key.key_id,
        material_id: row.material_id,
    }
}
