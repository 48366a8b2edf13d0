//! The protocol that keeps the copies of a multi-Region key, an account or an access key equal, free of IO so that it
//! can be simulated whole.
//!
//! State is transferred per record, not operations: an outbox row says that a peer has not acknowledged a record as
//! it is now. The leader's driver ships that record ([`ship`]), the receiver opens it ([`receive`]) and proposes
//! [`crate::Command::AcceptShipment`], and the sender proposes the receiver's answer as
//! [`crate::Command::NoteReceipt`]. Every message may be lost, repeated, delayed or reordered: (epoch, shared
//! revision) orders records, and a receipt names exactly what it acknowledges.

mod abandon;
mod adopt;
mod any_shipment;
mod aside;
mod claim;
mod copies_left;
pub mod describe;
mod examine;
mod home_row;
mod iam_rows;
mod identities;
pub mod identity_record;
mod linking;
mod links;
mod receive;
pub mod record;
mod replica_set;
pub mod reseal;
pub mod role;
mod rotation;
mod shared_change;
mod ship;

pub use abandon::Abandonment;
pub(crate) use abandon::{abandon_replica, accept_abandonment, note_abandonment_told, tell_of_ends};
pub(crate) use adopt::{Cargo, add_lost_materials, create_replica, follow_record, take_over};
pub use any_shipment::{
    AnyOutcome, AnyReceipt, AnyShipment, any_outcome, any_receipt, receive_record, ship_record,
};
pub use aside::{ChangesAside, RotationSetting, Taken};
pub use claim::Claim;
pub(crate) use claim::{answer_claim, claim, note_claim_answer, to_be_asked};
pub use describe::{KeyReplication, PeerReplication, describe, next_retry};
pub(crate) use examine::{Acceptable, RecordView, check_addresses, examine, record_view, refused};
pub(crate) use home_row::{Homed, change_home_row, mark_home_rows_dirty, take_home, tell_heirs};
pub(crate) use identities::{adopt_identity, examine_identity};
pub use identities::{identity_receipt, receive_identity, ship_identity};
pub use identity_record::{
    AccessKeyRecord, AccountRecord, IdentityOutcome, IdentityReceipt, IdentityRecord, IdentityShipment,
    RecordId,
};
pub(crate) use linking::keep_linked;
pub use linking::{Link, Linked};
pub use receive::{receipt, receive};
pub use record::{
    AcceptOutcome, HandoverProof, KnownMaterial, MaterialInRecord, Possession, Receipt, RecordStamp,
    ReplicaCreation, SharedImport, SharedRecord, Shipment, ShipmentBody,
};
pub(crate) use replica_set::{
    ask_for_replica, count_authz_change, forget_holdings, forget_receipts, mark_dirty_if_told,
    remove_replica, resume_as_primary,
};
pub use reseal::{MaterialBinding, Reseal, ResealError, Said, SecretBinding};
pub use role::{Handover, MultiRegion, Replica, ReplicaPhase, Role, Tombstone};
pub(crate) use rotation::{complete_rotation_if_held, is_held_where_needed, material_after};
pub use rotation::{is_protected, may_hold_more, rotation_blocked_by};
pub(crate) use shared_change::{mark_dirty, shared_change};
pub(crate) use ship::waits_for_account;
pub use ship::{due, shared_record, ship};
