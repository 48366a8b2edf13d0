//! Key rotation operations.

mod disable_key_rotation;
mod enable_key_rotation;
mod get_key_rotation_status;
mod list_key_rotations;
mod rotate_key_on_demand;

pub(crate) use disable_key_rotation::disable_key_rotation;
pub(crate) use enable_key_rotation::enable_key_rotation;
pub(crate) use get_key_rotation_status::get_key_rotation_status;
pub(crate) use list_key_rotations::list_key_rotations;
pub(crate) use rotate_key_on_demand::rotate_key_on_demand;
