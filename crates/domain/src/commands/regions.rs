//! Handlers for the region itself and its peers: bootstrap, log time, feature level, pairing and HPKE keys.

pub(super) mod add_hpke_key;
pub(super) mod bootstrap;
pub(super) mod mark_all_dirty;
pub(super) mod pair_region;
pub(super) mod pulse;
pub(super) mod put_endpoints;
pub(super) mod raise_feature_level;
pub(super) mod renew_peer_hpke_key;
pub(super) mod unpair_region;
pub(super) mod update_peer_blocks;
