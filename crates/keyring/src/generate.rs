//! Generates region keys at bootstrap, on restore, for HPKE key renewal and for wrapping key rotation.

use crate::{HPKE_PURPOSE, Keyring, PLACE_LABEL, SIGNING_PURPOSE, region_of};
use kms_crypto::region::{HpkeKeyPair, RegionIncarnation, RegionSigningKey, SignedHpkeKey};
use kms_crypto::wrap::{RootKey, WrappingKey};
use kms_crypto::{CryptoError, Fields};
use kms_domain::State;
use kms_domain::model::command::Bootstrap;
use kms_domain::model::key::WrappedMaterial;
use kms_domain::model::rows::{HpkeKeyRow, WrappingKeyRow};
use kms_domain::recovery::NewIncarnation;
use kms_domain::vocabulary::{HpkeKeyId, Incarnation, RegionName, Timestamp, WrappingKeyId};
use kms_platform::errors::OperationError;
use std::sync::Arc;

/// The number of days for which peers may encrypt to an HPKE key. The leader renews the key well before it
/// expires.
pub const HPKE_VALIDITY_DAYS: u32 = 180;

const FIRST_WRAPPING_KEY: WrappingKeyId = 1;
const FIRST_HPKE_KEY: HpkeKeyId = 1;

impl Keyring {
    /// Generates the incarnation and keys of a new region, and returns its Bootstrap command.
    ///
    /// # Errors
    /// If the cryptographic library fails.
    pub fn generate_bootstrap(
        &self,
        cluster: &str,
        region: &RegionName,
        now: Timestamp,
        feature_level: u32,
    ) -> Result<Bootstrap, CryptoError> {
        let owner = RegionIncarnation {
            region: region.clone(),
            incarnation: Incarnation(self.random_bytes()),
        };
        let root = self.root();
        let (signing, signing_private_wrapped) = self.generate_signing_key(&root, cluster, &owner)?;
        Ok(Bootstrap {
            cluster: cluster.to_owned(),
            region: region.clone(),
            incarnation: owner.incarnation,
            wrapping_key: self.wrapping_key_row(&root, cluster, region, FIRST_WRAPPING_KEY)?,
            hpke_key: self.hpke_row(&root, cluster, &owner, FIRST_HPKE_KEY, now, &signing)?,
            signing_public: *signing.verifying_key().as_bytes(),
            signing_private_wrapped,
            feature_level,
            is_witness: false,
        })
    }

    /// Generates a new incarnation, signing key and HPKE key for a region restored from `state`.
    ///
    /// # Errors
    /// If the state has no region or the cryptographic library fails.
    pub fn generate_incarnation(&self, state: &State, now: Timestamp) -> Result<NewIncarnation, CryptoError> {
        let Some(region) = state.region() else {
            return Err(CryptoError::StoredFormat("the state contains no region"));
        };
        let owner = RegionIncarnation {
            region: region.name.clone(),
            incarnation: Incarnation(self.random_bytes()),
        };
        let root = self.root_that_wrapped(&region.signing_private_wrapped)?;
        let (signing, signing_private_wrapped) = self.generate_signing_key(&root, &region.cluster, &owner)?;
        Ok(NewIncarnation {
            incarnation: owner.incarnation,
            signing_public: *signing.verifying_key().as_bytes(),
            signing_private_wrapped,
            hpke_key: self.hpke_row(&root, &region.cluster, &owner, region.hpke_key + 1, now, &signing)?,
            feature_level: kms_raft::FEATURE_LEVEL,
            time: now,
        })
    }

    /// Generates the region's next wrapping key.
    ///
    /// # Errors
    /// If the region is not bootstrapped or this node lacks its root key.
    pub fn next_wrapping_key(&self, state: &State) -> Result<WrappingKeyRow, OperationError> {
        self.check_root_key(state)?;
        let root = self.root_of(state)?;
        let region = region_of(state)?;
        Ok(self.wrapping_key_row(&root, &region.cluster, &region.name, region.wrapping_key + 1)?)
    }

    fn wrapping_key_row(
        &self,
        root: &RootKey,
        cluster: &str,
        region: &RegionName,
        id: WrappingKeyId,
    ) -> Result<WrappingKeyRow, CryptoError> {
        let key = self.with_rng(|rng| WrappingKey::generate(id, rng));
        let wrapped = self.with_rng(|rng| root.wrap_wrapping_key(cluster, region, &key, rng))?;
        Ok(WrappingKeyRow {
            id,
            root_key_id: root.id().0,
            wrapped: wrapped.into(),
            retired: false,
        })
    }

    /// Wraps the region's MAC keys, so that they can be stored before its first rotation.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the wrapping key cannot be unwrapped.
    pub fn wrap_mac_keys(&self, state: &State) -> Result<WrappedMaterial, OperationError> {
        let keys = self.mac_keys(state)?;
        let region = region_of(state)?;
        let key = self.wrapping_key(state, region.wrapping_key)?;
        Ok(WrappedMaterial {
            wrapping_key: key.id(),
            bytes: self.with_rng(|rng| keys.wrap(&key, region, rng))?.into(),
        })
    }

    /// Generates the signing key of an incarnation. Also returns its private key wrapped under the root key.
    fn generate_signing_key(
        &self,
        root: &RootKey,
        cluster: &str,
        owner: &RegionIncarnation,
    ) -> Result<(RegionSigningKey, Arc<[u8]>), CryptoError> {
        let signing = self.with_rng(|rng| RegionSigningKey::generate(rng))?;
        let place = private_place(cluster, owner);
        let private = signing.private_bytes();
        let wrapped = self.with_rng(|rng| root.wrap(SIGNING_PURPOSE, place.as_bytes(), private, rng))?;
        Ok((signing, wrapped.into()))
    }

    /// Generates and signs the region's next HPKE key pair.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the signing key cannot be unwrapped.
    pub fn next_hpke_key(&self, state: &State, now: Timestamp) -> Result<HpkeKeyRow, OperationError> {
        let region = region_of(state)?;
        let owner = RegionIncarnation {
            region: region.name.clone(),
            incarnation: region.incarnation,
        };
        let root = self.root_of(state)?;
        let signing = self.signing_key(state)?;
        Ok(self.hpke_row(&root, &region.cluster, &owner, region.hpke_key + 1, now, &signing)?)
    }

    fn hpke_row(
        &self,
        root: &RootKey,
        cluster: &str,
        owner: &RegionIncarnation,
        id: HpkeKeyId,
        now: Timestamp,
        signing: &RegionSigningKey,
    ) -> Result<HpkeKeyRow, CryptoError> {
        let pair = self.with_rng(|rng| HpkeKeyPair::generate(id, rng))?;
        let valid_until = now.plus_days(HPKE_VALIDITY_DAYS);
        let signed = SignedHpkeKey::sign(
            cluster,
            owner,
            pair.public(),
            SignedHpkeKey::validity_until(valid_until),
            signing,
        )?;
        let place = private_place(cluster, owner).number(id);
        let private = pair.private_bytes();
        let private_wrapped = self.with_rng(|rng| root.wrap(HPKE_PURPOSE, place.as_bytes(), private, rng))?;
        Ok(HpkeKeyRow {
            id,
            public: pair.public().to_bytes().into(),
            private_wrapped: private_wrapped.into(),
            valid_until,
            signature: signed.signature().0.to_vec().into(),
        })
    }
}

fn private_place(cluster: &str, owner: &RegionIncarnation) -> Fields {
    Fields::new(PLACE_LABEL)
        .text(cluster)
        .region(&owner.region)
        .incarnation(&owner.incarnation)
}
