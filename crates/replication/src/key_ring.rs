//! The interface to this region's own keys. The server unwraps them with the root key, which this crate never
//! sees.

use std::sync::Arc;

use kms_crypto::region::{HpkeKeyPair, RegionSigningKey};
use kms_crypto::wrap::WrappingKey;
use kms_domain::model::rows::{HpkeKeyRow, Region, WrappingKeyRow};

/// Why a key could not be unwrapped. The text contains no key material.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct KeyRingError(pub String);

/// Unwraps this region's keys from their rows. It is called often, so implementations should cache the keys.
pub trait KeyRing: Send + Sync + 'static {
    /// Returns the wrapping key in `row`.
    ///
    /// # Errors
    /// If this node's root key cannot unwrap it.
    fn wrapping_key(&self, region: &Region, row: &WrappingKeyRow) -> Result<Arc<WrappingKey>, KeyRingError>;

    /// Returns this region's signing key.
    ///
    /// # Errors
    /// If this node's root key cannot unwrap it.
    fn signing_key(&self, region: &Region) -> Result<Arc<RegionSigningKey>, KeyRingError>;

    /// Returns the HPKE key pair in `row`. Peers encrypt key material to its public key.
    ///
    /// # Errors
    /// If this node's root key cannot unwrap it.
    fn hpke_key(&self, region: &Region, row: &HpkeKeyRow) -> Result<Arc<HpkeKeyPair>, KeyRingError>;
}
