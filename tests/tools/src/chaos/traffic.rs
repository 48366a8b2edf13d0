//! The load: callers in every region that send a mix of operations and record the outcomes.

pub mod batches;
pub mod callers;
pub mod calls;
pub mod keys;
pub mod kmip;
pub mod protected;
