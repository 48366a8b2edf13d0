//! The commands that move changes between sites. See [`crate::model::parcels`].

pub(super) mod accept_parcel;
pub(super) mod change_peer_key;
pub(super) mod holding;
pub(super) mod sending;
