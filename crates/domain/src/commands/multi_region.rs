//! Handlers for requests that replicate, move or link a multi-Region key.

pub(super) mod link_key;
pub(super) mod replicate_key;
pub(super) mod update_primary_region;
