//! The released feature levels that the tests of stored data name. The crate keeps its own constants private, and
//! these numbers can never change.

pub(crate) const FIRST_LEVEL: u32 = 1;
pub(crate) const LOSS_LEVEL: u32 = 3;
pub(crate) const ROLLED_BACK_CHANGES_LEVEL: u32 = 4;
pub(crate) const REVOKED_TAKEOVER_LEVEL: u32 = 5;
pub(crate) const READMISSION_LEVEL: u32 = 6;
pub(crate) const SPLIT_BRAIN_REPLICAS_LEVEL: u32 = 12;
pub(crate) const PROTECTION_LEVEL: u32 = 13;
pub(crate) const TOMBSTONE_HISTORY_LEVEL: u32 = 13;
pub(crate) const KEPT_REVOCATIONS_LEVEL: u32 = 14;
pub(crate) const MANAGEMENT_LEVEL: u32 = 14;
pub(crate) const RETIREMENT_LEVEL: u32 = 14;
pub(crate) const SHARED_GRANTS_LEVEL: u32 = 14;
pub(crate) const CANCELLATIONS_LEVEL: u32 = 15;
pub(crate) const PARCELS_LEVEL: u32 = 15;
pub(crate) const ACCOUNT_FAILBACK_LEVEL: u32 = 15;
pub(crate) const HANDOVER_BATCHES_LEVEL: u32 = 15;
