//! One region: node failures, membership changes and clocks.

mod clocks;
mod draining;
mod half_working;
mod moved_region;
mod repeated_replacement;
mod replacement;
mod slow_links;
