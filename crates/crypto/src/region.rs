//! Cryptography between regions: identities, signatures, HPKE keys and encrypted key material.
//!
//! Administrators pin each region's identity. It is never learned from the network. This module verifies
//! signatures against pinned identities, and knows nothing about transport or about which region may send
//! what.

mod access_key;
mod block_copy;
mod council;
mod handover;
mod hpke_key;
mod identity;
mod log_position;
mod parcel;
mod possession;
mod root_transfer;
mod session;
mod shipment;
mod signing;

pub use access_key::{AccessKeyShipmentContext, decrypt_access_key_secret, encrypt_access_key_secret};
pub use block_copy::BlockCopyKey;
pub use council::{consent_fields, motion_digest, vote_fields};
pub use handover::handover_fields;
pub use hpke_key::{HpkeKeyPair, HpkePublicKey, SignedHpkeKey};
pub use identity::{RegionIdentity, RegionIncarnation};
pub use log_position::log_position_fields;
pub use parcel::ParcelContext;
pub use possession::possession;
pub use root_transfer::{TransferKey, decrypt_root_key, encrypt_root_key};
pub use session::{SessionKey, SessionRoute, SessionWrappingKey};
pub use shipment::{
    SHIPMENT_BYTES_MAX, ShipmentContext, ShipmentHeader, decrypt_commitment, decrypt_material,
    encrypt_commitment, encrypt_material,
};
pub use signing::{RegionSigningKey, RegionVerifyingKey, Signature};

#[cfg(test)]
mod tests;
