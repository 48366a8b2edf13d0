//! Handlers for key rotation.

pub(super) mod disable_key_rotation;
pub(super) mod enable_key_rotation;
pub(super) mod rotate_key_automatically;
pub(super) mod rotate_key_on_demand;
pub(super) mod rotate_to_imported_material;
mod start;
