//! Faults that tests plant, one at a time, to see that each would be found. They are the rules of the protocol between regions, left
//! out. Only a build with the feature `planted` can leave one out.

/// A rule that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Records of an epoch that a resolution has ended are taken as before.
    EndedEpochsGoOn,
    /// One other region's word is enough to take a role.
    OneYieldIsEnough,
    /// A region does not write down to whom it has yielded.
    YieldsAreForgotten,
    /// A region yields although it knows something newer of the key.
    NewerChangesAreIgnored,
    /// A role that is moved after a loss stays in the generation before it.
    MovesKeepTheirGeneration,
    /// What a returned region alone had encrypted with is not asked for.
    ReturnedMaterialsAreLeft,
    /// A shared change is called done when nobody else has it.
    NobodyConfirms,
    /// Prepared material encrypts at once.
    RotationsWaitForNobody,
    /// Without an excluded replica, material may encrypt that no other region has.
    ExclusionsLeaveOneHolder,
    /// What one life of a replica has acknowledged counts for the next.
    OldLivesCount,
    /// A region that has declined a role may still take it at that epoch.
    PromisesAreForgotten,
    /// A key that was destroyed is made again by an old record.
    TombstonesAreIgnored,
    /// An older record replaces a newer one.
    OlderRecordsReplaceNewer,
    /// A region sends no claim on to those who have not answered it.
    ClaimsAreSentOnce,
}

#[cfg(feature = "planted")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Fault>> = const { std::cell::Cell::new(None) };
}

/// Plants a fault into this thread, instead of the one before.
#[cfg(feature = "planted")]
pub fn plant(fault: Option<Fault>) {
    PLANTED.set(fault);
}

#[cfg(feature = "planted")]
pub(crate) fn is_planted(fault: Fault) -> bool {
    PLANTED.get() == Some(fault)
}

#[cfg(not(feature = "planted"))]
pub(crate) const fn is_planted(_: Fault) -> bool {
    false
}

#[cfg(feature = "planted")]
static KEYS_PER_ACCOUNT: std::sync::atomic::AtomicU64 =
    std::sync::atomic::AtomicU64::new(crate::limits::KEYS_PER_ACCOUNT_MAX as u64);

/// Lets an account have so many keys here; a test that wants a full one does not make a million. All nodes of a region need the same.
#[cfg(feature = "planted")]
pub fn limit_keys_per_account(keys: u64) {
    KEYS_PER_ACCOUNT.store(keys, std::sync::atomic::Ordering::Relaxed);
}

/// How many keys an account may have in a region.
#[cfg(feature = "planted")]
pub(crate) fn keys_per_account() -> u64 {
    KEYS_PER_ACCOUNT.load(std::sync::atomic::Ordering::Relaxed)
}

/// How many keys an account may have in a region.
#[cfg(not(feature = "planted"))]
pub(crate) const fn keys_per_account() -> u64 {
    crate::limits::KEYS_PER_ACCOUNT_MAX as u64
}
