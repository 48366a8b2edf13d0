//! Key lifecycle operations: create, describe, list, enable, disable and delete.

mod cancel_key_deletion;
mod create_key;
mod describe_key;
mod disable_key;
mod enable_key;
mod get_key_last_usage;
mod list_keys;
mod schedule_key_deletion;
mod update_key_description;

pub(crate) use cancel_key_deletion::cancel_key_deletion;
pub(crate) use create_key::create_key;
pub(crate) use describe_key::describe_key;
pub(crate) use disable_key::disable_key;
pub(crate) use enable_key::enable_key;
pub(crate) use get_key_last_usage::get_key_last_usage;
pub(crate) use list_keys::list_keys;
pub(crate) use schedule_key_deletion::schedule_key_deletion;
pub(crate) use update_key_description::update_key_description;
