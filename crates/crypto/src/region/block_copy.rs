//! Authenticates the copies of its blocks (deny list entries) that a region stores in its peers.

use super::RegionIncarnation;
use crate::SecretKey256;
use crate::envelope::derive;
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::wrap::WrappingKey;
use aws_lc_rs::hmac;

const LABEL: &str = "concord.kms/block-copy/v1";

/// The MAC key for copies of blocks. It is derived from the region's first wrapping key and kept in
/// [`crate::wrap::MacKeys`], so every backup contains it, unlike the region's signing key.
pub struct BlockCopyKey(hmac::Key);

impl BlockCopyKey {
    /// Derives the key.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn derive(wrapping_key: &WrappingKey, cluster: &str) -> Result<Self, CryptoError> {
        Ok(Self::from_bytes(&Self::derive_bytes(wrapping_key, cluster)?))
    }

    pub(crate) fn derive_bytes(
        wrapping_key: &WrappingKey,
        cluster: &str,
    ) -> Result<SecretKey256, CryptoError> {
        derive(&wrapping_key.key, LABEL.as_bytes(), cluster.as_bytes())
    }

    pub(crate) fn from_bytes(key: &SecretKey256) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key.expose()))
    }

    /// Computes the MAC of an encoded block that is in force in the incarnation `owner`.
    pub fn tag(&self, owner: &RegionIncarnation, row: &[u8]) -> [u8; 32] {
        let mut tag = [0; 32];
        tag.copy_from_slice(hmac::sign(&self.0, fields(owner, row).as_bytes()).as_ref());
        tag
    }

    /// Compares `tag` with [`BlockCopyKey::tag`] in constant time.
    pub fn verify(&self, owner: &RegionIncarnation, row: &[u8], tag: &[u8]) -> bool {
        hmac::verify(&self.0, fields(owner, row).as_bytes(), tag).is_ok()
    }
}

fn fields(owner: &RegionIncarnation, row: &[u8]) -> Fields {
    owner.append_to(Fields::new(LABEL)).bytes(row)
}
