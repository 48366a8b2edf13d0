//! A partner erases its copy of a protected key only after the owner has deleted the key, or has released the copy while
//! it held every material. No message schedules a deletion that the owner has not completed before. Partners hide their
//! copies, and witnesses have none.

use super::{AppliedEntry, Invariant, key_changes};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{KeyReference, MaterialId};
use kms_domain::{Command, Row, RowKey};
use std::collections::BTreeSet;

#[derive(Default, Clone)]
pub(crate) struct ProtectedKeysAreSafe {
    deleted: BTreeSet<KeyName>,
    released: BTreeSet<(KeyName, MaterialId)>,
}

impl Invariant for ProtectedKeysAreSafe {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let (state, here) = (&entry.here.state, &entry.here.name);
        let has_secret = |row: &Row| {
            matches!(row, Row::Key(_) | Row::Account(_) | Row::IamResource(_)) || !row.wrapped().is_empty()
        };
        if entry.here.region().is_witness
            && entry
                .changes
                .iter()
                .flat_map(|change| &change.after)
                .any(has_secret)
        {
            return Err(format!("the witness {here} stored a key or an identity"));
        }
        for (before, after) in key_changes(entry) {
            let Some(key) = after.or(before).filter(|key| key.owner().is_some()) else {
                continue;
            };
            let (name, command) = (key.name, &entry.proposal.command);
            let is_allowed = match (state.is_partner_copy(key), after) {
                (true, Some(_)) => {
                    state
                        .resolve(name.account, &KeyReference::KeyId(name.key_id))
                        .is_err()
                        && state.aliases_of_key(&name).next().is_none()
                }
                (true, None) => {
                    self.deleted.contains(&name)
                        || entry.changes.iter().all(|change| match change.key {
                            RowKey::Material(of, id) => self.released.contains(&(of, id)),
                            _ => true,
                        })
                }
                (false, Some(_)) => {
                    if state.is_active_primary(key)
                        && key.multi_region.iter().any(|copy| !copy.abandoned.is_empty())
                    {
                        self.released.extend(
                            state
                                .materials_of(name, 0)
                                .map(|material| (name, material.material_id)),
                        );
                    }
                    let is_scheduled =
                        key.deletion.is_some() && before.is_some_and(|key| key.deletion.is_none());
                    !is_scheduled
                        || matches!(command, Command::ScheduleKeyDeletion(_))
                        || self.deleted.contains(&name)
                }
                (false, None) => {
                    let is_repeated = !self.deleted.insert(name);
                    matches!(command, Command::Pulse(_))
                        && state.check_fence().is_ok()
                        && (is_repeated || !key.is_replica())
                }
            };
            if !is_allowed {
                return Err(format!(
                    "{here} revealed, erased or scheduled the deletion of the protected key {name}"
                ));
            }
        }
        Ok(())
    }
}
