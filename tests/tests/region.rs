//! One region: node failures, membership changes and clocks.

pub(crate) mod clocks;
pub(crate) mod crash;
pub(crate) mod draining;
pub(crate) mod half_working;
pub(crate) mod moved_region;
pub(crate) mod node_failure;
pub(crate) mod repeated_replacement;
pub(crate) mod replacement;
