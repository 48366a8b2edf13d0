//! Multi-Region key operations.

mod replicate_key;
mod update_primary_region;

pub(crate) use replicate_key::replicate_key;
pub(crate) use update_primary_region::update_primary_region;
