//! The root keys that this node holds. There is one, except during a root key rotation.

use crate::{HPKE_PURPOSE, Keyring, SIGNING_PURPOSE, SysRng, UnwrapErr, private_place, region_of};
use kms_crypto::CryptoError;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_domain::State;
use kms_domain::model::key_hierarchy::CommitRootKey;
use kms_domain::model::rows::{HpkeKeyRow, WrappingKeyRow};
use kms_domain::vocabulary::NodeId;
use kms_platform::errors::OperationError;
use kms_storage::RootKeyError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use zeroize::Zeroizing;

pub(crate) struct Roots {
    pub(crate) current: Arc<RootKey>,
    pub(crate) others: BTreeMap<RootKeyId, Arc<RootKey>>,
}

impl Keyring {
    /// The current root key, as far as this node knows. With a state at hand, use [`Keyring::root_of`].
    pub fn root(&self) -> Arc<RootKey> {
        Arc::clone(&self.roots().current)
    }

    /// Returns the root key that wraps the keys of `state`.
    ///
    /// # Errors
    /// If the region is not bootstrapped, or this node does not hold that key.
    pub fn root_of(&self, state: &State) -> Result<Arc<RootKey>, OperationError> {
        region_of(state)?;
        self.required_root(RootKeyId(state.root_key_id().unwrap_or_default()))
    }

    pub(crate) fn required_root(&self, id: RootKeyId) -> Result<Arc<RootKey>, OperationError> {
        self.root_with_id(id).ok_or_else(|| {
            let own = self.root().id();
            OperationError::Unavailable(format!(
                "the region uses root key {id}, but this node holds {own}"
            ))
        })
    }

    /// Returns the root key with this id, if this node holds it.
    pub fn root_with_id(&self, id: RootKeyId) -> Option<Arc<RootKey>> {
        let roots = self.roots();
        let current = Some(&roots.current).filter(|root| root.id() == id);
        current.or_else(|| roots.others.get(&id)).cloned()
    }

    /// Returns the root key that wrapped these bytes.
    pub(crate) fn root_that_wrapped(&self, wrapped: &[u8]) -> Result<Arc<RootKey>, CryptoError> {
        let root = self.root_with_id(RootKey::id_of(wrapped)?);
        root.ok_or(CryptoError::RootKey(
            "this node does not hold the key that the region uses",
        ))
    }

    /// The ids of the root keys other than the current one.
    pub fn other_root_ids(&self) -> Vec<RootKeyId> {
        self.roots().others.keys().copied().collect()
    }

    /// Adds a root key, unless one with its id is already held.
    pub fn add_root(&self, root: RootKey) {
        let mut roots = self.roots();
        if roots.current.id() != root.id() {
            roots.others.entry(root.id()).or_insert_with(|| Arc::new(root));
        }
    }

    /// Makes the root key of `state` current, if this node holds it, and erases the cached wrapping keys that
    /// have retired.
    pub fn follow(&self, state: &State) {
        let mut roots = self.roots();
        if let Some(root) = state
            .root_key_id()
            .and_then(|id| roots.others.remove(&RootKeyId(id)))
        {
            let former = std::mem::replace(&mut roots.current, root);
            roots.others.insert(former.id(), former);
        }
        drop(roots);
        self.cache()
            .wrapping
            .retain(|id, _| state.wrapping_key(*id).is_some());
    }

    /// Erases a root key from memory, unless it is the current one.
    pub fn forget_root(&self, id: RootKeyId) {
        self.roots().others.remove(&id);
    }

    /// Checks that the root key of `state` unwraps every key in it, without using the cache. Also caches
    /// them, so that a request with an older view does not need an older root key.
    ///
    /// # Errors
    /// If this node lacks that root key, or a key cannot be unwrapped.
    pub fn verify_region_keys(&self, state: &State) -> Result<(), OperationError> {
        let root = self.root_of(state)?;
        let region = region_of(state)?;
        self.keys_wrapped_by(state, &root, BTreeSet::new())?;
        for row in state.wrapping_keys() {
            self.unwrap_wrapping_key(region, row)?;
        }
        for row in state.hpke_keys() {
            self.unwrap_hpke_key(region, row)?;
        }
        self.signing_key(state).map(drop)
    }

    /// Re-wraps every key that the root key of `state` protects under `new`, and verifies each result.
    ///
    /// # Errors
    /// If this node lacks the root key of `state`, or a key cannot be unwrapped.
    pub fn keys_wrapped_by(
        &self,
        state: &State,
        new: &RootKey,
        members: BTreeSet<NodeId>,
    ) -> Result<CommitRootKey, OperationError> {
        let old = self.root_of(state)?;
        let region = region_of(state)?;
        let rewrap = |purpose: &str, context: &[u8], wrapped: &[u8]| -> Result<Arc<[u8]>, CryptoError> {
            let secret = old.unwrap(purpose, context, wrapped)?;
            let wrapped = self.with_rng(|rng| new.wrap(purpose, context, secret.expose(), rng))?;
            if !new.unwrap(purpose, context, &wrapped)?.ct_eq(&secret) {
                return Err(CryptoError::Unwrap);
            }
            Ok(wrapped.into())
        };

        let mut wrapping_keys = Vec::new();
        for row in state.wrapping_keys() {
            let context = RootKey::wrapping_key_context(&region.cluster, &region.name, row.id);
            wrapping_keys.push(WrappingKeyRow {
                root_key_id: new.id().0,
                wrapped: rewrap(context.purpose, context.fields.as_bytes(), &row.wrapped)?,
                ..row.as_ref().clone()
            });
        }

        let mut hpke_keys = Vec::new();
        for row in state.hpke_keys() {
            let place = private_place(region).number(row.id);
            hpke_keys.push(HpkeKeyRow {
                private_wrapped: rewrap(HPKE_PURPOSE, place.as_bytes(), &row.private_wrapped)?,
                ..row.as_ref().clone()
            });
        }

        let place = private_place(region);
        let signing = &region.signing_private_wrapped;
        Ok(CommitRootKey {
            new_key: new.id().0,
            members,
            wrapping_keys,
            hpke_keys,
            signing_private_wrapped: rewrap(SIGNING_PURPOSE, place.as_bytes(), signing)?,
        })
    }

    fn roots(&self) -> MutexGuard<'_, Roots> {
        self.roots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One root key as the key of a data folder.
pub struct StorageRoot<'a>(pub &'a RootKey);

impl kms_storage::RootKey for StorageRoot<'_> {
    fn wrap(&self, purpose: &str, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, RootKeyError> {
        self.0
            .wrap(purpose, aad, plaintext, &mut UnwrapErr(SysRng))
            .map_err(failed)
    }

    fn unwrap(
        &self,
        purpose: &str,
        aad: &[u8],
        wrapped: &[u8],
    ) -> Result<Zeroizing<Box<[u8]>>, RootKeyError> {
        Ok(self
            .0
            .unwrap(purpose, aad, wrapped)
            .map_err(failed)?
            .into_zeroizing())
    }
}

fn failed(error: CryptoError) -> RootKeyError {
    RootKeyError(error.to_string())
}

/// Formats a data folder with the current root key, and opens one with whichever key fits.
impl kms_storage::RootKey for Keyring {
    fn wrap(&self, purpose: &str, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, RootKeyError> {
        StorageRoot(&self.root()).wrap(purpose, aad, plaintext)
    }

    fn unwrap(
        &self,
        purpose: &str,
        aad: &[u8],
        wrapped: &[u8],
    ) -> Result<Zeroizing<Box<[u8]>>, RootKeyError> {
        let id = RootKey::id_of(wrapped).map_err(failed)?;
        let root = self.root_with_id(id);
        let root =
            root.ok_or_else(|| RootKeyError(format!("it needs root key {id}, not {}", self.root().id())))?;
        StorageRoot(&root).unwrap(purpose, aad, wrapped)
    }
}
