//! Judging a record from another region before anything is taken from it. Used twice: by the receiving leader before
//! it opens the materials, and again in apply, where alone it counts.
//!
//! A compromised region must not push keys it does not own, old epochs, or a weaker key under a known id.

use super::epoch_chain::{holder_may_be_at, links};
use super::incoming::{RecordView, refused, refused_as_unlinked};
use crate::State;
use crate::fault_injection::{Fault, is_planted, keys_per_account};
use crate::feature_level::{DECLINES_LEVEL, FORGOTTEN_LEVEL, FOUNDING_LEVEL, GIVEN_UP_LEVEL, NEW_LIFE_LEVEL};
use crate::model::identity::AccountStatus;
use crate::model::key::{Key, Material};
use crate::model::multi_region::{AcceptOutcome, MultiRegion, RecordStamp, Role, Tombstone};
use crate::model::protocol_text::replica_rejected;
use crate::state::copies::{
    is_known_to_hold, knows_more, lacks_material, present_succession, takes_materials,
};
use std::sync::Arc;

/// What an acceptable record would do here.
pub(crate) enum Acceptable {
    /// It is newer than what this copy holds, or the same with material that was missing.
    Continues(Arc<Key>),
    /// It makes the replica.
    Creates,
    /// It speaks of a replica that was never made: a primary that was lost asked for it, and alone knew how to make it.
    WasNeverMade,
    /// It asks for a replica that this region does not want, for this reason.
    Unwanted(String),
    /// It is of a lost primary, and older than what is here, but may have materials that were never here.
    AddsMaterials(Arc<Key>),
}

/// Holds an addressed, well-formed record against the state.
pub(crate) fn examine(state: &State, view: &RecordView<'_>) -> Result<Acceptable, AcceptOutcome> {
    if state.has_level(FORGOTTEN_LEVEL) {
        check_forgotten(state, view)?;
    }
    match state.key(&view.key) {
        Some(key) => examine_known(state, view, key),
        None => examine_unknown(state, view),
    }
}

/// A primary takes its role back when the target of a move declines it, or is gone. So neither is said by a region that may have taken
/// the role, and have handed it on. Nor does a copy from a backup follow anybody before its region knows who was named lost since.
fn check_forgotten(state: &State, view: &RecordView<'_>) -> Result<(), AcceptOutcome> {
    let offered = view.offered_here(state);
    if !state.may_ask() && (offered.is_some() || state.key(&view.key).is_some()) {
        return Err(refused("the region is fenced, and has not been readmitted"));
    }
    match offered.zip(state.tombstone(&view.key)) {
        Some((offered, ended)) if ended.stamp.epoch.counter > offered.counter => Err(AcceptOutcome::Stale {
            stamp: ended.stamp.clone(),
        }),
        _ => Ok(()),
    }
}

fn examine_known(state: &State, view: &RecordView<'_>, key: &Arc<Key>) -> Result<Acceptable, AcceptOutcome> {
    let Some(multi_region) = &key.multi_region else {
        return Err(refused("the key id is taken by a key that is not multi-Region"));
    };
    let known = multi_region.stamp();
    if view.replica_incarnation != multi_region.incarnation {
        return Err(other_life(state, view, known));
    }
    if view.record.stamp < known && !is_planted(Fault::OlderRecordsReplaceNewer) {
        let collects = match present_succession(state, key) {
            Some(succession) => succession.claims && succession.would_take(),
            None => {
                // Made when this region's former life alone knew.
                let is_newer = knows_more(state, multi_region, &view.record.stamp);
                let shows_copy = (view.has_copy && state.has_level(NEW_LIFE_LEVEL))
                    || (lacks_material(state, key) && is_newer);
                state.has_role(key) && (shows_copy || multi_region.replicas.contains_key(view.from))
            }
        };
        let is_lost = state.ended_by(&view.record.stamp.epoch).is_some();
        return match collects && is_lost && takes_materials(state, key) {
            true => Ok(Acceptable::AddsMaterials(Arc::clone(key))),
            false => Err(AcceptOutcome::Stale { stamp: known }),
        };
    }
    check_generation(state, view, Some(key))?;
    // What led to the present epoch since the backup may be kept nowhere any more. Whoever has the key's material may say who decides.
    let is_confirmed = is_confirmed_by(view, key, multi_region);
    let owner = check_owner(state, view, multi_region);
    if let Err(refusal) = owner.or_else(|refusal| if is_confirmed { Ok(()) } else { Err(refusal) }) {
        // From a region that went on alone: what it encrypted with is to be opened.
        let adds = state.is_orphan(multi_region) && state.is_unfenced() && takes_materials(state, key);
        return match adds && view.is_of_lost_region(state) && state.has_level(GIVEN_UP_LEVEL) {
            true => Ok(Acceptable::AddsMaterials(Arc::clone(key))),
            false => Err(refusal),
        };
    }
    if takes_materials(state, key) && tells_first(state, view, multi_region) {
        let mut held = state.materials_of(key.name, 0);
        let is_known = |held: &Material| {
            let mut known = view.known_materials.iter();
            known.any(|known| known.material_id == held.material_id)
        };
        if held.any(|m| !is_known(m)) {
            return Err(refused(
                "this region has materials of the key that the primary is to get first",
            ));
        }
    }
    let unchanged =
        (view.record.spec, view.record.usage, view.record.origin) == (key.spec, key.usage, key.origin);
    if !unchanged {
        return Err(refused("spec, usage and origin of a key never change"));
    }
    Ok(Acceptable::Continues(Arc::clone(key)))
}

/// Whether this copy follows a primary only once that has got all materials from here: an orphan that had the role itself, and one from a
/// backup, since that of the primary may have been older.
fn tells_first(state: &State, view: &RecordView<'_>, copy: &MultiRegion) -> bool {
    let is_member = state.is_council_member();
    let had_role = state.is_orphan(copy) && copy.role == Role::Primary;
    // A region behind the fence will be readmitted, and can tell it then.
    let can_tell = is_member || state.check_fence().is_err();
    let is_restored = copy.unconfirmed && state.has_lost_primary(copy) && state.has_level(FOUNDING_LEVEL);
    (had_role && is_member) || (is_restored && can_tell && !view.is_of_lost_region(state))
}

/// The sender speaks of another life of the replica than the one that is here.
fn other_life(state: &State, view: &RecordView<'_>, known: RecordStamp) -> AcceptOutcome {
    if has_ended(state, view) {
        return AcceptOutcome::Gone {
            incarnation: view.replica_incarnation,
        };
    }
    if view.record.stamp <= known {
        return AcceptOutcome::Stale { stamp: known };
    }
    refused("another life of the replica is here")
}

/// Whether a copy from a backup takes the sender's word for what came after: it shows the key's material. Where there was none then, it
/// can only speak of later changes by the same primary.
fn is_confirmed_by(view: &RecordView<'_>, key: &Key, copy: &MultiRegion) -> bool {
    let same_primary = view.is_reported() && view.record.stamp.epoch.region == copy.epoch.region;
    let goes_on = key.current_material.is_none() && same_primary;
    copy.unconfirmed && (view.has_copy || goes_on)
}

/// Takes nothing that rests on a resolution that is not known here yet, and nothing from an epoch that one has ended, unless this
/// copy claims the primary role: until it has yielded or taken the role, it is to know as much as any.
fn check_generation(
    state: &State,
    view: &RecordView<'_>,
    held: Option<&Arc<Key>>,
) -> Result<(), AcceptOutcome> {
    let epoch = &view.record.stamp.epoch;
    let next = view.record.handover.as_ref().unwrap_or(epoch);
    let known = state.generation();
    if let Some(unknown) = [epoch, next].iter().find(|epoch| epoch.generation() > known) {
        return Err(refused(format!(
            "resolution {} of the council is not known here yet",
            unknown.generation()
        )));
    }
    let held = held.and_then(|key| Some((present_succession(state, key)?, key, key.multi_region.as_ref()?)));
    let collects = held.is_some_and(|(own, key, copy)| {
        // Somebody may have taken the role since. A region that does not know that it was lost, and shows no copy therefore, would
        // call done what that one lacks.
        let is_late = state
            .ended_by(epoch)
            .is_some_and(|ended| ended <= own.yielded_before);
        let may_hold = view.has_copy || (is_known_to_hold(copy, view.from) && !is_late);
        own.claims && own.would_take() && (may_hold || is_confirmed_by(view, key, copy))
    });
    match state.ended_by(epoch).or(state.ended_by(next)) {
        None if view.is_reported() => Err(refused("only the primary's region may ship its record")),
        Some(resolution) if !collects && !is_planted(Fault::EndedEpochsGoOn) => Err(refused(format!(
            "resolution {resolution} of the council has named the primary's region lost"
        ))),
        _ => Ok(()),
    }
}

/// Only the recorded primary's region decides, or one to which the role was signed away from there, or went by a resolution.
fn check_owner(state: &State, view: &RecordView<'_>, held: &MultiRegion) -> Result<(), AcceptOutcome> {
    let next = &view.record.stamp.epoch;
    if !links(state, state.believed_epoch(held), next, view.proofs) {
        return Err(refused_as_unlinked(&held.epoch, next));
    }
    let recorded_holder = holder_may_be_at(&held.epoch, next);
    if !recorded_holder && next.counter <= held.epoch_promised {
        return Err(refused(format!("epoch {} is promised", next.counter)));
    }
    Ok(())
}

/// A key that is not here has no owner here: any pinned region may offer a replica of it, in the name of a caller whose
/// right to create keys this region decides: today's one rule is that callers make keys in their own account, while it is active. After a tombstone too, because the primary may have moved since through
/// regions of which nothing is kept here; only another life with a newer record passes.
fn examine_unknown(state: &State, view: &RecordView<'_>) -> Result<Acceptable, AcceptOutcome> {
    if has_ended(state, view) {
        return Err(AcceptOutcome::Gone {
            incarnation: view.replica_incarnation,
        });
    }
    if let Some(tombstone) = state.tombstone(&view.key)
        && view.record.stamp <= tombstone.stamp
        && !is_planted(Fault::TombstonesAreIgnored)
    {
        return Err(AcceptOutcome::Stale {
            stamp: tombstone.stamp.clone(),
        });
    }
    check_generation(state, view, None)?;
    let Some(creation) = view.creation else {
        // Or it was made after the backup from which this region was restored.
        let is_forgotten = state.has_level(NEW_LIFE_LEVEL) && state.is_readmitted();
        if view.record.stamp.epoch.generation() > 0 || is_forgotten {
            return Ok(Acceptable::WasNeverMade);
        }
        return Err(refused(
            "the key is not known here and the record does not say how to make it",
        ));
    };
    let generation = state.generation();
    if view.record.stamp.epoch.generation() < generation {
        return Err(refused(format!(
            "the replica was asked for before resolution {generation} of the council, and has to be asked for anew"
        )));
    }
    if creation.principal.account() != view.key.account {
        return Err(refused(format!(
            "{} may not make keys in account {}",
            creation.principal, view.key.account
        )));
    }
    let account = state.account(view.key.account);
    if account.is_some_and(|account| account.status != AccountStatus::Active) {
        return Err(refused(format!(
            "account {} is not active here",
            view.key.account
        )));
    }
    if state.key_count_of(view.key.account) >= keys_per_account() {
        let reason = replica_rejected("the account has as many keys here as it may have");
        return match state.has_level(DECLINES_LEVEL) {
            true => Ok(Acceptable::Unwanted(reason)),
            false => Err(refused(reason)),
        };
    }
    Ok(Acceptable::Creates)
}

fn has_ended(state: &State, view: &RecordView<'_>) -> bool {
    let ended = |tombstone: &Arc<Tombstone>| tombstone.incarnation == view.replica_incarnation;
    state.tombstone(&view.key).is_some_and(ended) && !is_planted(Fault::TombstonesAreIgnored)
}
