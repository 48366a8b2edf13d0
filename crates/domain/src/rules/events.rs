//! Derives the [`KeyEvent`]s of a log entry from the rows that it changed, so all nodes derive the same ones.

use crate::feature_level::REJOINING_LEVEL;
use crate::model::key::{Key, Material};
use crate::model::key_event::{KeyEvent, KeyEventKind};
use crate::model::rows::{Row, RowChange};
use crate::{Command, Proposal, State};

/// Returns the events of one applied proposal. `state` is the state after it.
pub fn key_events(state: &State, proposal: &Proposal, changes: &[RowChange]) -> Vec<KeyEvent> {
    let events = changes.iter().filter_map(|change| {
        let (key, kind) = match (&change.before, &change.after) {
            (None, Some(Row::Key(key))) if matches!(proposal.command, Command::RecoverKey(_)) => {
                (key.name, KeyEventKind::Recovered)
            }
            // The owner records the other events of a protected key.
            (_, Some(Row::Key(key))) if state.is_partner_copy(key) => return None,
            (Some(Row::Key(key)), None) if state.is_partner_copy(key) && !is_deleted_by_successor(key) => {
                (key.name, KeyEventKind::CopyErased)
            }
            (None, Some(Row::Key(key))) if !is_requested_creation(&proposal.command) => {
                (key.name, KeyEventKind::Created)
            }
            (Some(Row::Key(key)), None) => (key.name, KeyEventKind::Deleted),
            (Some(Row::Key(before)), Some(Row::Key(after))) => {
                (after.name, update(state, proposal, before, after)?)
            }
            (Some(Row::Material(before)), _) if has_expired(state, proposal, before) => {
                (before.key, KeyEventKind::MaterialExpired(before.material_id))
            }
            _ => return None,
        };
        let time = proposal.time;
        Some(KeyEvent { key, time, kind })
    });
    events.collect()
}

fn is_deleted_by_successor(key: &Key) -> bool {
    key.is_deleted_on_schedule() && !key.was_destroyed()
}

const fn is_requested_creation(command: &Command) -> bool {
    matches!(
        command,
        Command::CreateKey(_) | Command::CreateKeyInStore(_) | Command::CreateKmipObject(_)
    )
}

fn update(state: &State, proposal: &Proposal, before: &Key, after: &Key) -> Option<KeyEventKind> {
    if let Some((old, new)) = before.current_material.zip(after.current_material)
        && old != new
    {
        let cause = state
            .material(&after.name, &new)
            .and_then(|material| material.rotation_kind);
        return Some(KeyEventKind::Rotated(new, cause));
    }
    if proposal.principal.is_some() {
        return None;
    }
    let (old, new) = before
        .multi_region
        .as_deref()
        .zip(after.multi_region.as_deref())?;

    // Callers do not see the primary role of a protected key, and a failback moves that of every key twice.
    let is_hidden = after.owner().is_some() && state.has_level(REJOINING_LEVEL);
    let has_moved = old.epoch.region != new.epoch.region && !is_hidden;
    let differs = has_moved
        || before.enabled != after.enabled
        || before.deletion.is_some() != after.deletion.is_some()
        || before.rotation.automatic != after.rotation.automatic
        || before.tags != after.tags
        || before.kmip_object() != after.kmip_object()
        || before.policy != after.policy;
    differs.then_some(KeyEventKind::Synchronized)
}

/// A Pulse removes the bytes of a key that remains only when they have expired.
fn has_expired(state: &State, proposal: &Proposal, before: &Material) -> bool {
    let after = || state.material(&before.key, &before.material_id);
    matches!(proposal.command, Command::Pulse(_))
        && before.wrapped.is_some()
        && state.key(&before.key).is_some()
        && after().is_none_or(|after| after.wrapped.is_none())
}
