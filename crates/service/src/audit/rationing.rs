//! Rations the trail's reserve on a full disk, so that revocations and operators can still be recorded.

use kms_authz::{Action, Caller};
use kms_proto::revocations::AccessEffect;
use kms_storage::Writable;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The reason why a node rejects ordinary calls.
pub(super) const RATIONED: &str =
    "its disk is full, and the remaining reserve is kept for revocations and operators";

/// The most refused calls that one identity may record in the rationed reserve. Otherwise a caller without any
/// permission could use it up.
const REFUSALS_MAX: u32 = 16;

/// Counts each identity's refused calls. Every entry costs a record, so the reserve limits their number.
#[derive(Default)]
pub(super) struct Rations(Mutex<BTreeMap<String, u32>>);

impl Rations {
    /// Whether ordinary calls are rejected when `space` remains.
    pub(super) fn apply_at(space: Writable) -> bool {
        space < Writable::Revocations
    }

    pub(super) fn admits(&self, space: Writable, caller: &Caller, action: Action, is_change: bool) -> bool {
        !Self::apply_at(space)
            || matches!(caller, Caller::Operator(_))
            || (is_change
                && space >= space_needed(action)
                && self.refusals().get(&identity_of(caller)) < Some(&REFUSALS_MAX))
    }

    /// Counts a refused call, or forgets all counts if the disk has space again.
    pub(super) fn record_outcome(&self, space: Writable, caller: &Caller, is_refused: bool) {
        if !Self::apply_at(space) {
            self.refusals().clear();
        } else if is_refused {
            *self.refusals().entry(identity_of(caller)).or_default() += 1;
        }
    }

    fn refusals(&self) -> MutexGuard<'_, BTreeMap<String, u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// All sessions of a role count as one identity, because their callers choose the names.
fn identity_of(caller: &Caller) -> String {
    match caller {
        Caller::Session(session) => session.of.to_string(),
        _ => caller.principal().to_string(),
    }
}

/// Returns the least space with which a change is admitted.
fn space_needed(change: Action) -> Writable {
    match AccessEffect::of(change.name()) {
        AccessEffect::Removes | AccessEffect::Switches | AccessEffect::Clears => Writable::Removals,
        AccessEffect::Edits => Writable::SmallRevocations,
        // A policy that denies access must be created before it can be attached.
        AccessEffect::Keeps if change == Action::Iam("CreatePolicy") => Writable::SmallRevocations,
        AccessEffect::Keeps => Writable::Revocations,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_domain::Operation;
    use kms_domain::vocabulary::KmipOperation;

    #[test]
    fn removals_need_less_of_the_reserve_than_edits() {
        for (change, expected) in [
            (Action::Kmip(KmipOperation::Destroy), Writable::Removals),
            (Action::Kms(Operation::DisableKeyRotation), Writable::Removals),
            (Action::Iam("UpdateAccessKey"), Writable::Removals),
            (Action::Iam("AddUserToGroup"), Writable::SmallRevocations),
            (Action::Iam("CreatePolicy"), Writable::SmallRevocations),
            (Action::Kms(Operation::PutKeyPolicy), Writable::SmallRevocations),
            (Action::Kms(Operation::CreateKey), Writable::Revocations),
        ] {
            assert_eq!(space_needed(change), expected, "{change}");
        }
    }
}
