//! Ordinary replication: keeps the copies of a multi-Region key, an account or an access key equal.
//!
//! Regions transfer whole records, not operations. An outbox row means that a peer has not acknowledged the
//! current version of a record. [`crate::messages`] turns outbox rows into shipments and shipments into
//! commands. Every message may be lost, repeated, delayed or reordered: the epoch and the shared revision
//! order the records, and a receipt names exactly what it acknowledges.

pub(crate) mod addresses;
pub(crate) mod edits;
pub(crate) mod grants;
pub(crate) mod identities;
pub(crate) mod keys;
pub(crate) mod merging;
pub(crate) mod outbox;
pub(crate) mod parcel_queue;
pub(crate) mod peer_crypto;

pub use keys::confirmation::Confirmation;
pub use keys::describe::{KeyReplication, PeerReplication, describe};
pub use keys::kmip_search::{KmipGap, KmipMatch, KmipReply};
pub use keys::outgoing::shared_record;
pub use keys::rotation::{is_protected, may_hold_more, rotation_blocked_by};
pub use outbox::{due, due_after_keys, is_still_due};
pub use peer_crypto::{MaterialBinding, PossessionContext, Reseal, ResealError, SecretBinding};
