//! Stores certificate revocation lists.

use super::Outcome;
use crate::limits::REVOCATION_LISTS_BYTES_MAX;
use crate::model::revocation_lists::{PutRevocationList, RevocationList};
use crate::{Changes, KmsError, Reply, Row, RowKey, State};

impl State {
    /// The certificate revocation lists, ordered by id.
    pub fn revocation_lists(&self) -> impl Iterator<Item = &RevocationList> {
        self.revocation_lists.values().map(AsRef::as_ref)
    }
}

pub(crate) fn put(state: &State, command: &PutRevocationList) -> Outcome {
    let mut changes = Changes::none();
    let mut bytes = command.list.der.len();
    for old in state.revocation_lists().filter(|old| old.id != command.list.id) {
        if command.replaces.contains(&old.id) {
            changes.remove(RowKey::RevocationList(old.id));
        } else {
            bytes += old.der.len();
        }
    }
    if bytes > REVOCATION_LISTS_BYTES_MAX {
        return Err(KmsError::Validation("the revocation lists are too large".into()));
    }
    changes.put(Row::RevocationList(command.list.clone().into()));
    Ok((Reply::Done, changes))
}
