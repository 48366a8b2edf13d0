//! Checks of the repository itself. These tests start no cluster.

pub(crate) mod documents;
pub(crate) mod layers;
pub(crate) mod operations;
pub(crate) mod skips;
