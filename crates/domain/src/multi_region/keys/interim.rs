//! Takes a successor's revocations while this copy cannot follow its record yet.
//!
//! A returning site refuses that record until the successor has answered its claim. If the successor is down, the claim
//! waits, and the site would serve what it knows to be revoked. The copy keeps its stamp, so it still claims.

use super::imports::{apply_terms, merge_terms};
use super::incoming::refused;
use crate::model::key::Key;
use crate::model::multi_region::{AcceptOutcome, SharedRecord};
use crate::multi_region::merging::keys::{with_newer_settings, write_settings};
use crate::{Changes, State};

/// Returns the copy with the record's settings, deletions of imported material and expiry times. `None` if it has them.
pub(super) fn interim_copy(state: &State, held: &Key, record: &SharedRecord) -> Option<Key> {
    let mut key = with_newer_settings(state, held, record)
        .filter(|key| key.settings() != held.settings() || key.disputes() != held.disputes())
        .unwrap_or_else(|| held.clone());
    if let Some(import) = record.import.as_ref().filter(|_| held.is_protected_import()) {
        merge_terms(state, &mut key, &import.terms);
    }
    (key != *held).then_some(key)
}

/// Writes the result of [`interim_copy`], and refuses the record for now.
pub(crate) fn take_interim_copy(
    state: &State,
    changes: &mut Changes,
    held: &Key,
    mut key: Key,
) -> AcceptOutcome {
    let mut taken = Changes::none();
    if key.import_terms() != held.import_terms() {
        apply_terms(state, &mut taken, &mut key);
    }

    match write_settings(state, &mut taken, held, key) {
        Ok(_) => {
            *changes = taken;
            refused("this copy has lost its primary, and sends its claim first")
        }
        Err(error) => refused(error.to_string()),
    }
}
