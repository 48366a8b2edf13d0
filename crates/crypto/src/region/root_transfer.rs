//! Carries a new root key from one node of a region to another.
//!
//! The receiver generates an HPKE key pair for a single transfer, so a holder of the old root key who records
//! the exchange learns nothing. It authenticates the public key with a key derived from the old root key,
//! because its TLS certificate alone is also available to anyone who has copied a sealed node's disk.
//!
//! ```text
//! request  = X-Wing public key 1216, HMAC-SHA256 32
//! response = HPKE encapsulation 1120 | encrypted root key 32 | tag 16
//! ```

use super::hpke_key::{SuiteAead, SuiteKdf, SuiteKem};
use super::{HpkeKeyPair, HpkePublicKey};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::wrap::{RootKey, RootKeyId};
use crate::{CryptoRng, SecretBytes, SecretKey256};
use aws_lc_rs::hmac;
use hpke::aead::AeadTag;
use hpke::{
    Deserializable, Kem, OpModeR, OpModeS, Serializable, single_shot_open_inout_detached,
    single_shot_seal_inout_detached_with_rng,
};

const PURPOSE: &str = "root-key-transfer";
const REQUEST_LABEL: &str = "concord.kms/root-transfer-request/v1";
const INFO_LABEL: &str = "concord.kms/root-transfer/v1";
const ENC_BYTES: usize = 1_120;
const TAG_BYTES: usize = 16;

/// The key that authenticates requests for one new root key. Either root key yields it.
pub struct TransferKey {
    new_key: RootKeyId,
    key: SecretKey256,
}

impl TransferKey {
    /// Derives the key for the rotation from `old` to `new_key`.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn derive(old: &RootKey, new_key: RootKeyId) -> Result<Self, CryptoError> {
        let key = old.derive(&format!("{PURPOSE}/{new_key}"))?;
        Ok(Self { new_key, key })
    }

    /// Wraps the key under the new root key, for the replicated state.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap(&self, new: &RootKey, rng: &mut dyn CryptoRng) -> Result<Vec<u8>, CryptoError> {
        new.wrap(PURPOSE, &[], self.key.expose(), rng)
    }

    /// Unwraps the output of [`TransferKey::wrap`]. Success proves that `new` is the rotation's new key.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`].
    pub fn unwrap(new: &RootKey, wrapped: &[u8]) -> Result<Self, CryptoError> {
        let key = SecretKey256::copy_of(new.unwrap(PURPOSE, &[], wrapped)?.expose());
        Ok(Self {
            new_key: new.id(),
            key: key.ok_or(CryptoError::Unwrap)?,
        })
    }

    /// Returns the proof that accompanies a request from `node_id`.
    pub fn prove(&self, node_id: u64, public: &HpkePublicKey) -> Vec<u8> {
        let fields = self.request(node_id, &public.to_bytes());
        hmac::sign(&self.mac(), fields.as_bytes()).as_ref().to_vec()
    }

    /// Verifies a request from `node_id`, and returns the key to encrypt the response to.
    ///
    /// # Errors
    /// [`CryptoError::InvalidMac`], or [`CryptoError::PeerKey`] if the public key is malformed.
    pub fn verify(&self, node_id: u64, public: &[u8], proof: &[u8]) -> Result<HpkePublicKey, CryptoError> {
        let fields = self.request(node_id, public);
        hmac::verify(&self.mac(), fields.as_bytes(), proof).map_err(|_| CryptoError::InvalidMac)?;
        HpkePublicKey::pinned(0, public)
    }

    fn mac(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.key.expose())
    }

    fn request(&self, node_id: u64, public: &[u8]) -> Fields {
        let fields = Fields::new(REQUEST_LABEL).bytes(&self.new_key.0);
        fields.number(node_id).bytes(public)
    }
}

/// Encrypts a root key to the receiver's ephemeral key.
///
/// # Errors
/// [`CryptoError::Library`].
pub fn encrypt_root_key(
    root: &RootKey,
    recipient: &HpkePublicKey,
    mut rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    let mut body = SecretBytes::copy_of(root.key.expose());
    let (enc, tag) = single_shot_seal_inout_detached_with_rng::<SuiteAead, SuiteKdf, SuiteKem>(
        &OpModeS::Base,
        &recipient.key,
        info(root.id()).as_bytes(),
        body.expose_mut().into(),
        &[],
        &mut rng,
    )
    .map_err(|_| CryptoError::Library("HPKE encryption failed"))?;
    Ok([&enc.to_bytes()[..], body.expose(), &tag.to_bytes()[..]].concat())
}

/// Decrypts the output of [`encrypt_root_key`]. Anyone can encrypt to the key pair, so the caller must verify
/// the result with [`TransferKey::unwrap`].
///
/// # Errors
/// [`CryptoError::RootKey`] if the response is malformed, or is for another key pair or root key.
pub fn decrypt_root_key(
    id: RootKeyId,
    recipient: &HpkeKeyPair,
    response: &[u8],
) -> Result<RootKey, CryptoError> {
    const INVALID: CryptoError = CryptoError::RootKey("the transferred key cannot be decrypted");
    let (enc, rest) = response.split_at_checked(ENC_BYTES).ok_or(INVALID)?;
    let (body, tag) = rest.split_last_chunk::<TAG_BYTES>().ok_or(INVALID)?;
    let mut key = SecretKey256::copy_of(body).ok_or(INVALID)?;
    single_shot_open_inout_detached::<SuiteAead, SuiteKdf, SuiteKem>(
        &OpModeR::Base,
        &recipient.private()?,
        &<SuiteKem as Kem>::EncappedKey::from_bytes(enc).map_err(|_| INVALID)?,
        info(id).as_bytes(),
        key.expose_mut().as_mut_slice().into(),
        &[],
        &AeadTag::from_bytes(tag).map_err(|_| INVALID)?,
    )
    .map_err(|_| INVALID)?;
    Ok(RootKey::from_parts(id, key))
}

fn info(id: RootKeyId) -> Fields {
    Fields::new(INFO_LABEL).bytes(&id.0)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::testing::test_rng;
    use kms_domain::model::key_hierarchy::wrapping_root;

    #[test]
    fn new_root_key_reaches_only_a_holder_of_the_old_one() {
        let rng = &mut test_rng();
        let [old, new, other] = [(); 3].map(|()| RootKey::generate(rng));
        let receiver = TransferKey::derive(&old, new.id()).unwrap();
        let stored = receiver.wrap(&new, rng).unwrap();
        assert_eq!(wrapping_root(&stored), Some(new.id().0));
        let sender = TransferKey::unwrap(&new, &stored).unwrap();
        let [pair, other_pair] = [(); 2].map(|()| HpkeKeyPair::generate(0, rng).unwrap());
        let (public, proof) = (pair.public().to_bytes(), receiver.prove(2, pair.public()));

        let stranger = TransferKey::derive(&other, new.id()).unwrap();
        assert!(
            sender
                .verify(2, &public, &stranger.prove(2, pair.public()))
                .is_err()
        );
        assert!(sender.verify(3, &public, &proof).is_err());
        assert!(sender.verify(2, &other_pair.public().to_bytes(), &proof).is_err());

        let response = encrypt_root_key(&new, &sender.verify(2, &public, &proof).unwrap(), rng).unwrap();
        assert!(
            decrypt_root_key(new.id(), &pair, &response)
                .unwrap()
                .key
                .ct_eq(&new.key)
        );
        assert!(decrypt_root_key(new.id(), &other_pair, &response).is_err());
        assert!(decrypt_root_key(other.id(), &pair, &response).is_err());
        for length in 0..response.len() {
            assert!(decrypt_root_key(new.id(), &pair, &response[..length]).is_err());
        }
        assert!(TransferKey::unwrap(&RootKey::from_parts(new.id(), other.key), &stored).is_err());
    }
}
