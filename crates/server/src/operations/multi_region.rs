//! Keys that live in several regions.

mod replicate_key;
mod update_primary_region;
