//! Handlers for the life cycle, policy and tags of a key.

pub(super) mod adopt_key;
pub(super) mod cancel_key_deletion;
pub(super) mod create_key;
pub(super) mod create_service_key;
pub(super) mod disable_key;
pub(super) mod enable_key;
pub(super) mod put_key_policy;
pub(super) mod read_through;
pub(super) mod record_key_usage;
pub(super) mod recover_key;
pub(super) mod schedule_key_deletion;
pub(super) mod tag_resource;
pub(super) mod untag_resource;
pub(super) mod update_key_description;
