//! Checks and row updates that several commands share. Nothing here sends anything to another region.

pub(crate) mod aliases;
pub(crate) mod backup;
pub mod events;
pub(crate) mod fenced_disables;
pub mod iam;
pub(crate) mod identities;
pub(crate) mod keys;
pub(crate) mod kmip;
pub(crate) mod materials;
pub(crate) mod primary;
pub(crate) mod region;
pub(crate) mod restrictions;
pub mod rotation;
pub mod validation;
