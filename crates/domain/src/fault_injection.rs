//! Faults that tests inject into the protocol between regions. Each fault disables one rule, so that a test
//! can verify that the simulation detects the violation. Faults can be injected only in builds with the
//! feature `planted`.

/// A protocol rule to disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A region accepts records from an epoch that a resolution has ended.
    EndedEpochsAreAccepted,
    /// A claimant takes the primary role after a single yield.
    OneYieldIsEnough,
    /// A region does not record to which claimants it has yielded.
    YieldsAreForgotten,
    /// A region yields although it has a newer record of the key than the claimant.
    NewerChangesAreIgnored,
    /// A handover after a failover keeps the generation from before the failover.
    MovesKeepTheirGeneration,
    /// The primary does not request key material that only a returning region has.
    ReturnedMaterialsAreIgnored,
    /// A change to shared state counts as confirmed before any other region has it.
    ConfirmationIsSkipped,
    /// Prepared key material becomes current without waiting for the replicas.
    RotationsDoNotWait,
    /// Excluding a replica lets key material become current that no other region holds.
    ExclusionsLeaveOneHolder,
    /// Acknowledgements from one incarnation of a replica count for the next incarnation.
    OldIncarnationsCount,
    /// A replica that declined a handover can still accept it in the same epoch.
    PromisesAreForgotten,
    /// A delayed record re-creates a key that was deleted.
    TombstonesAreIgnored,
    /// An older record replaces a newer one.
    OlderRecordsReplaceNewer,
    /// A claimant does not resend its claim to regions that have not responded.
    ClaimsAreSentOnce,
}

#[cfg(feature = "planted")]
thread_local! {
    static INJECTED: std::cell::Cell<Option<Fault>> = const { std::cell::Cell::new(None) };
}

/// Injects a fault in the current thread, replacing any previous one. `None` removes the fault.
#[cfg(feature = "planted")]
pub fn inject(fault: Option<Fault>) {
    INJECTED.set(fault);
}

#[cfg(feature = "planted")]
pub(crate) fn is_injected(fault: Fault) -> bool {
    INJECTED.get() == Some(fault)
}

#[cfg(not(feature = "planted"))]
pub(crate) const fn is_injected(_: Fault) -> bool {
    false
}

#[cfg(feature = "planted")]
static KEYS_PER_ACCOUNT: std::sync::atomic::AtomicU64 =
    std::sync::atomic::AtomicU64::new(crate::limits::KEYS_PER_ACCOUNT_MAX as u64);

/// Overrides the quota of keys per account in this process, so that a test can reach it without creating a
/// million keys. All nodes of a region must use the same value.
#[cfg(feature = "planted")]
pub fn limit_keys_per_account(keys: u64) {
    KEYS_PER_ACCOUNT.store(keys, std::sync::atomic::Ordering::Relaxed);
}

/// The quota of keys per account in a region.
#[cfg(feature = "planted")]
pub(crate) fn keys_per_account() -> u64 {
    KEYS_PER_ACCOUNT.load(std::sync::atomic::Ordering::Relaxed)
}

/// The quota of keys per account in a region.
#[cfg(not(feature = "planted"))]
pub(crate) const fn keys_per_account() -> u64 {
    crate::limits::KEYS_PER_ACCOUNT_MAX as u64
}
