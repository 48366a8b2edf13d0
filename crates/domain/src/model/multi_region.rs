//! The stored state of a multi-Region key, and the messages that regions exchange about keys and identities.

mod copy;
mod grant_shipment;
mod identity_shipment;
mod link;
mod proofs;
mod receipt;
mod replica;
mod shipment;

pub use copy::{Handover, MultiRegion, Role, Tombstone};
pub use grant_shipment::{GrantOutcome, GrantReceipt, GrantRecord, GrantShipment};
pub use identity_shipment::{AccessKeyRecord, AccountRecord, IdentityRecord, IdentityShipment, RecordId};
pub use link::{Link, Linked, SharedDisable};
pub use proofs::{HandoverProof, Possession, RecordStamp};
pub use receipt::{AcceptOutcome, IdentityOutcome, IdentityReceipt, Receipt};
pub use replica::{Replica, ReplicaCreation, ReplicaPhase};
pub use shipment::{KnownMaterial, MaterialInRecord, SharedImport, SharedRecord, Shipment, ShipmentBody};
