//! Known bugs in the rules of released feature levels.
//!
//! Those rules cannot change, so while a region is below the level of the fix, the simulation avoids the bug
//! or upgrades the region. The invariants are the same at all levels. The tests in
//! `recovery/split_brain.rs` describe each bug.

use kms_domain::feature_level::{IAM_HOME_LEVEL, MUTUAL_YIELD_LEVEL};
use kms_domain::{Command, State};

/// Whether applying the command would run into a fault that is fixed only at a higher level.
pub(crate) fn triggers_released_fault(state: &State, command: &Command) -> bool {
    let Command::PutIamResource(wanted) = command else {
        return false;
    };
    let here = &state.region().unwrap().name;
    let is_account_here = state
        .account(wanted.account)
        .is_some_and(|account| account.home == *here);
    let is_row_elsewhere = state
        .iam_resource(&wanted.id)
        .is_some_and(|held| held.home != *here && !state.has_lost_home(&held.home, held.revision));
    !state.has_level(IAM_HOME_LEVEL) && is_account_here && is_row_elsewhere
}

/// Whether a key has no primary until this region is upgraded, because its copy and another have yielded to
/// each other after a split brain.
pub(crate) fn waits_for_upgrade(state: &State) -> bool {
    let mut copies = state.orphans().flat_map(|key| &key.multi_region);
    !state.has_level(MUTUAL_YIELD_LEVEL)
        && copies.any(|copy| {
            let mut failovers = copy.failover.iter();
            copy.break_glass_digest.is_some()
                && failovers.any(|own| {
                    own.yielded_to
                        .iter()
                        .any(|other| own.yielded_by.contains_key(other))
                })
        })
}
