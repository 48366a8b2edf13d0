//! Seals: every provider opens a region, a node that none opens waits for its operators, and no change of the
//! seals interrupts callers or locks the region out.

mod configuration;
mod lost_hsm;
mod providers;
mod rotation;
mod sealed_node;
mod shares;
