//! The list of the faults in [`kms_domain::fault_injection`], and a way to run code with one of them.

use kms_domain::fault_injection::{Fault, inject};

macro_rules! all_faults {
    ($($fault:ident),+ $(,)?) => {
        /// Every fault that can be injected.
        pub(crate) const ALL_FAULTS: &[Fault] = &[$(Fault::$fault),+];

        // Fails to compile when a fault is missing from the list.
        const _: fn(Fault) = |fault| match fault {
            $(Fault::$fault)|+ => {}
        };
    };
}

all_faults![
    EndedEpochsAreAccepted,
    OneYieldIsEnough,
    YieldsAreForgotten,
    NewerChangesAreIgnored,
    MovesKeepTheirGeneration,
    ReturnedMaterialsAreIgnored,
    ConfirmationIsSkipped,
    RotationsDoNotWait,
    ExclusionsLeaveOneHolder,
    OldIncarnationsCount,
    PromisesAreForgotten,
    TombstonesAreIgnored,
    OlderRecordsReplaceNewer,
    ClaimsAreSentOnce,
];

/// Runs `work` with `fault` injected into this thread. `work` must catch its own panics.
pub(crate) fn with_fault<T>(fault: Fault, work: impl FnOnce() -> T) -> T {
    inject(Some(fault));
    let result = work();
    inject(None);
    result
}
