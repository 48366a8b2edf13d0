//! Replication of multi-Region keys.
//!
//! The primary changes shared state through `shared_change` and builds its record in `outgoing`. The
//! receiver checks the record in `incoming`, decides on it in `record_rules` and `examine`, and applies it
//! in `follow` or `handover`. The primary applies the receipt in `receipts`.

pub(crate) mod confirmation;
pub(crate) mod deletions;
pub(crate) mod describe;
pub(crate) mod disables;
pub(crate) mod epoch_chain;
pub(crate) mod examine;
pub(crate) mod follow;
pub(crate) mod handover;
pub(crate) mod imports;
pub(crate) mod incoming;
pub(crate) mod interim;
pub(crate) mod kmip;
pub(crate) mod kmip_search;
pub(crate) mod linking;
pub(crate) mod materials;
pub(crate) mod outgoing;
pub(crate) mod protection;
pub(crate) mod receipts;
pub(crate) mod record_rules;
pub(crate) mod replica_set;
pub(crate) mod reports;
pub(crate) mod resync;
pub(crate) mod rotation;
pub(crate) mod shared_change;
pub(crate) mod tombstones;
