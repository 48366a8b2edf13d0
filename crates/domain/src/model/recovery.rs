//! The stored types and messages of the recovery protocol. [`crate::recovery`] has the rules.

mod failover;
mod messages;
pub(crate) mod rolled_back;

pub use failover::{FailoverProgress, Loss, MergedChange, MergedKind, Yield};
pub use messages::{Abandonment, Claim};
pub use rolled_back::{RolledBackChanges, RotationSetting, Takeover};
