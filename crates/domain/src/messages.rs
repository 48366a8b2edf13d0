//! The leader's side of the protocol between regions, free of IO so that it can be simulated whole.
//!
//! The sender's leader builds a shipment with [`ship_record`]. The receiver's leader verifies and decrypts it
//! with [`receive_record`] and proposes the resulting command. The sender then proposes the receipt. These
//! functions route each message to [`crate::multi_region`] or to [`crate::recovery`].

mod any_shipment;
pub(crate) mod grants;
pub(crate) mod identities;
mod materials_wanted;
mod parcels;
mod receive_key;
mod ship_key;

pub use any_shipment::{
    AnyOutcome, AnyReceipt, AnyShipment, any_outcome, any_receipt, receive_record, ship_record,
};
pub use identities::{identity_receipt, receive_identity, ship_identity};
pub use parcels::{add_to_parcel, parcel_commands};
pub use receive_key::{receipt, receive};
pub use ship_key::ship;
