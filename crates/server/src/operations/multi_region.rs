//! Multi-Region key operations.

mod replicate_key;
mod update_primary_region;
