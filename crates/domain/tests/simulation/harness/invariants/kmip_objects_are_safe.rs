//! A KMIP object is released only once no permitted failover can lose it, and it is never hidden again. It is
//! erased only after it was destroyed. No AWS operation finds or changes it.

use super::{AppliedEntry, Invariant, key_changes};
use kms_domain::Command;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::KeyReference;

#[derive(Clone)]
pub(crate) struct KmipObjectsAreSafe;

impl Invariant for KmipObjectsAreSafe {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for (before, after) in key_changes(entry) {
            if let Some(key) = after.or(before)
                && let Some(problem) = problem(entry, before.map(|key| &**key), key)
            {
                return Err(format!(
                    "KMIP object {} in {} {problem}",
                    key.name, entry.here.name
                ));
            }
        }
        Ok(())
    }
}

fn problem(entry: &AppliedEntry<'_>, before: Option<&Key>, key: &Key) -> Option<&'static str> {
    let object = key.recorded_kmip_object()?;
    let state = &entry.here.state;
    let is_released = |key: &Key| key.kmip.as_ref().is_some_and(|copy| copy.copies_needed == 0);
    let was_released = before.is_some_and(is_released);
    let others = || {
        entry
            .regions
            .iter()
            .filter(|other| other.name != entry.here.name && object.regions.contains(&other.name))
    };
    let holders = others()
        .filter(|other| {
            other.state.materials_of(key.name, 0).next().is_some()
                || other.state.tombstone(&key.name).is_some()
        })
        .count();
    let needed = (state.council().len().saturating_sub(1) / 2)
        .max(1)
        .min(others().filter(|other| !state.is_lost(&other.name)).count());
    let is_listed = state
        .keys_of(key.name.account, None)
        .any(|listed| listed.name == key.name);
    if is_listed
        || state
            .resolve(key.name.account, &KeyReference::KeyId(key.name.key_id))
            .is_ok()
    {
        Some("is visible to the AWS API")
    } else if !may_change_objects(&entry.proposal.command) {
        Some("was changed by a command for KMS keys")
    } else if key.deletion.is_some() != object.is_destroyed() {
        Some("has a deletion that does not match its state")
    } else if was_released && !is_released(key) {
        Some("was hidden again")
    } else if !was_released && is_released(key) && !key.is_replica() && holders < needed {
        Some("was released with too few copies")
    } else {
        None
    }
}

const fn may_change_objects(command: &Command) -> bool {
    matches!(
        command,
        Command::CreateKmipObject(_)
            | Command::ChangeKmipObject(_)
            | Command::ReplicateKmipObject(_)
            | Command::RecoverKey(_)
            | Command::RecoverKmipObject(_)
            | Command::DisableKmipCopy(_)
            | Command::AcceptShipment(_)
            | Command::NoteReceipt(_)
            | Command::Pulse(_)
            | Command::SettleLoss(_)
            | Command::SettleAside(_)
            | Command::SettleDisputes(_)
            | Command::SettleLostRevocation(_)
            | Command::UpdatePrimaryRegion(_)
            | Command::MarkAllDirty(_)
            | Command::PairRegion(_)
    )
}
