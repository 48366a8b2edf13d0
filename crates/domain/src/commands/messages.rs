//! Handlers for shipments and receipts from other regions. They route each message to
//! [`crate::multi_region`] or to [`crate::recovery`].

pub(super) mod accept_identity;
pub(super) mod accept_shipment;
pub(super) mod record_identity_receipt;
pub(super) mod record_receipt;
