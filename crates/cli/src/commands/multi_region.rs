//! Commands that create, move, link and inspect the copies of multi-Region keys.

pub(crate) mod link;
pub(crate) mod promote;
pub(crate) mod replicate;
pub(crate) mod replication;
pub(crate) mod wait;
