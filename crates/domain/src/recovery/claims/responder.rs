//! Responds to another region's claim.

use super::eligibility::can_take;
use crate::council::electors::goes_before;
use crate::fault_injection::{Fault, is_planted};
use crate::feature_level::{ASIDE_LEVEL, FORGOTTEN_LEVEL, FOUNDING_LEVEL, GIVEN_UP_LEVEL, KNOWN_ENDS_LEVEL};
use crate::limits::REPLICAS_PER_KEY_MAX;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{AcceptOutcome, MultiRegion, RecordStamp, Replica, ReplicaPhase, Role};
use crate::model::recovery::{Claim, Succession};
use crate::model::rows::{Region, Row};
use crate::multi_region::keys::epoch_chain::links;
use crate::multi_region::keys::incoming::{refused, refused_as_unlinked};
use crate::multi_region::keys::materials::forget_holdings;
use crate::multi_region::keys::replica_set::standing_of;
use crate::multi_region::keys::shared_change::shared_change;
use crate::multi_region::outbox::mark_dirty;
use crate::state::copies::{
    is_known_to_hold, knows_more, lacks_material, present_succession, takes_materials,
};
use crate::vocabulary::{Incarnation, MaterialId, RegionName};
use crate::{Changes, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Claim {
    /// Refuses a claim under another resolution than the newest one here that names lost regions.
    pub(crate) fn check_resolution(&self, state: &State) -> Result<(), AcceptOutcome> {
        let resolution = state.generation();
        if self.resolution != resolution {
            return Err(refused(format!(
                "resolution {resolution} is the newest here that names lost regions, not {}",
                self.resolution
            )));
        }
        Ok(())
    }
}

/// What this region says to another one's claim.
pub(crate) fn answer_claim(
    state: &State,
    region: &Region,
    from: &RegionName,
    name: &KeyName,
    claim: &Claim,
    changes: &mut Changes,
) -> AcceptOutcome {
    let resolution = state.generation();
    if let Err(refusal) = claim.check_resolution(state) {
        return refusal;
    }
    if !state.is_member(from) {
        return refused(format!("{from} is no member of the council"));
    }
    if !state.may_ask() {
        return refused(format!("{} is fenced, and has no say", region.name));
    }
    // What is not here, and is nobody's, cannot come here any more.
    let yields = |incarnation| AcceptOutcome::Yielded {
        resolution,
        incarnation,
        signature: Arc::from([]),
    };
    let Some(held) = state.key(name) else {
        return match claim.unconfirmed && state.was_destroyed(name, &claim.stamp) {
            true => AcceptOutcome::Gone {
                incarnation: claim.incarnation,
            },
            false => yields(Incarnation::UNKNOWN),
        };
    };
    let Some(copy) = &held.multi_region else {
        return refused("the key id is taken by a key that is not multi-Region");
    };
    let orphan = state.is_orphan(copy);
    let given_up = state.has_given_up(copy);
    let here = copy.stamp();
    let is_ended = state.ended_by(&claim.stamp.epoch).is_some();
    let is_behind = here < claim.stamp && state.has_level(FORGOTTEN_LEVEL);
    // The role went to a lost region, and this copy has not heard of that: it will never claim it, and knows nobody who has it.
    let missed_move = !orphan && is_behind && is_ended && !copy.decides_shared_state();
    if !orphan && claim.unconfirmed && !missed_move {
        return answer_unconfirmed(state, held, copy, from, claim, changes);
    }
    if !orphan && here > claim.stamp {
        return answer_returned(state, held, copy, from, claim, changes);
    }
    // One that should not take the role does so if no other copy should, either.
    let may_be_taken =
        claim.takes_role || missed_move || (orphan && is_ended && state.has_level(FOUNDING_LEVEL));
    if !may_be_taken {
        return refused("nobody has taken the primary role yet");
    }
    if !shows_copy(state, held, copy, claim) && !is_known_to_hold(copy, from) {
        return AcceptOutcome::Gone {
            incarnation: claim.incarnation,
        };
    }
    let is_new = |id: &MaterialId| !claim.materials.contains(id);
    let mut known = state.materials_of(*name, 0).map(|material| material.material_id);
    let knows_more = takes_materials(state, held) && known.any(|id| is_new(&id));
    let is_newer = here > claim.stamp && !given_up;
    if orphan && (is_newer || knows_more) && !is_planted(Fault::NewerChangesAreIgnored) {
        // It would refuse the record, which would go in the place of this copy's own claim.
        if !claim.takes_role && state.has_level(FORGOTTEN_LEVEL) {
            return refused(format!("{} has newer changes of the key", region.name));
        }
        mark_dirty(state, changes, from, (*name).into());
        write_succession(state, held, changes, |succession| {
            succession.behind.insert(from.clone(), claim.incarnation);
        });
        return refused(format!(
            "{} has newer changes of the key, and sends them",
            region.name
        ));
    }
    let would_take = match present_succession(state, held) {
        Some(succession) if succession.claims => succession.would_take(),
        _ => can_take(state, held) && !missed_move,
    };
    let linked = links(
        state,
        state.believed_epoch(copy),
        &claim.stamp.epoch,
        &claim.proofs,
    );
    // What the claimant took alone counts for nothing, but it may be the only one that is left to take the role.
    let may_be_last = orphan && state.is_unfenced() && state.has_level(GIVEN_UP_LEVEL);
    let is_last = may_be_last && (given_up || !would_take);
    // What led to that epoch since the backup may be kept nowhere any more.
    let is_believed = copy.unconfirmed && claim.possession.is_some() && state.has_level(FOUNDING_LEVEL);
    if !linked && !is_last && !is_believed {
        return refused_as_unlinked(&copy.epoch, &claim.stamp.epoch);
    }
    let holder = &claim.stamp.epoch.region;
    if !orphan && holder != from && state.ended_by(&claim.stamp.epoch).is_none() {
        return refused(format!("{holder} holds the primary role, and is not lost"));
    }
    let goes_first = state
        .newest_loss()
        .is_some_and(|newest| goes_before(newest, &region.name, from));
    if !claim.takes_role && would_take {
        return refused("nobody has taken the primary role yet");
    }
    // Of two that should not take the role, the one that knows more does.
    let competes = would_take || (!claim.takes_role && !is_behind);
    if orphan && goes_first && competes && !(given_up && linked) {
        return refused(format!("{} goes before {from}", region.name));
    }
    if !is_planted(Fault::YieldsAreForgotten) {
        write_succession(state, held, changes, |succession| {
            succession.yielded_to.insert(from.clone());
        });
    }
    yields(copy.incarnation)
}

/// Whether a claimant has shown that it has a copy. One that is newer cannot, where no material is here, nor is there any of which it could
/// be told.
fn shows_copy(state: &State, held: &Key, copy: &MultiRegion, claim: &Claim) -> bool {
    let is_newer = || copy.stamp() <= claim.stamp || knows_more(state, copy, &claim.stamp);
    claim.possession.is_some() || (lacks_material(state, held) && is_newer())
}

/// Somebody has the role, and is to say so to a copy that has been left behind: the primary ships it the record, after it has got
/// the materials that only that copy has.
fn answer_returned(
    state: &State,
    held: &Key,
    copy: &MultiRegion,
    from: &RegionName,
    claim: &Claim,
    changes: &mut Changes,
) -> AcceptOutcome {
    if copy.role == Role::Replica {
        return AcceptOutcome::Stale { stamp: copy.stamp() };
    }
    // It may have been made when only the lost primary knew.
    let is_replica = copy.replicas.contains_key(from) || shows_copy(state, held, copy, claim);
    let is_new = |id: &MaterialId| state.material(&held.name, id).is_none();
    let has_new = claim.materials.iter().any(is_new) && !is_planted(Fault::ReturnedMaterialsAreLeft);
    if is_replica && takes_materials(state, held) && has_new {
        return AcceptOutcome::MaterialsWanted {
            incarnation: copy.incarnation,
        };
    }
    let mut key = held.clone();
    if let Some(copy) = key.multi_region.as_mut().filter(|_| is_replica) {
        // Those that a lost primary has asked for when nobody else heard it.
        let epoch = &claim.stamp.epoch;
        let was_primary = epoch.region == *from && state.ended_by(epoch).is_some();
        let told = claim.replicas.iter().filter(|_| was_primary);
        // A restored region could not say that such a life has ended since. What it has, it asks about itself.
        let told = told.filter(|(region, _)| !state.may_have_forgotten(region, epoch));
        let mut lives: BTreeMap<RegionName, Incarnation> =
            told.map(|(name, life)| (name.clone(), *life)).collect();
        lives.insert(from.clone(), claim.incarnation);
        lives.retain(|region, _| {
            let held = copy.replicas.get(region);
            // Asked for anew by somebody who did not know of the copy that is there.
            let is_unmade = |replica: &Replica| {
                region == from && replica.phase == ReplicaPhase::Creating && state.has_level(ASIDE_LEVEL)
            };
            let is_new =
                held.is_none_or(|replica| replica.incarnation == Incarnation::UNKNOWN || is_unmade(replica));
            is_new && state.peer(region).is_some()
        });
        let new = lives.iter().map(|(name, life)| (name, *life));
        for (region, replica) in standing_of(new, &BTreeSet::new()) {
            if copy.replicas.len() < REPLICAS_PER_KEY_MAX || copy.replicas.contains_key(&region) {
                copy.replicas.insert(region, replica);
            }
        }
    }
    if key != *held {
        shared_change(state, changes, key);
    } else if copy
        .replicas
        .get(from)
        .is_some_and(|replica| replica.incarnation == claim.incarnation)
    {
        mark_dirty(state, changes, from, held.name.into());
    }
    AcceptOutcome::Stale { stamp: copy.stamp() }
}

/// A restored region asks whether its copy is still wanted. It is, where the primary counts it among the replicas: then it is shipped
/// the record, after what it alone has of the time when its region decided for the key.
fn answer_unconfirmed(
    state: &State,
    held: &Key,
    copy: &MultiRegion,
    from: &RegionName,
    claim: &Claim,
    changes: &mut Changes,
) -> AcceptOutcome {
    // Whoever was offered the role may have taken it, and have made that replica.
    let may_have_left = copy.handover.is_some() && state.has_level(FORGOTTEN_LEVEL);
    if copy.role == Role::Replica || may_have_left {
        return AcceptOutcome::Stale { stamp: copy.stamp() };
    }
    let Some(replica) = copy.replicas.get(from) else {
        return match knows_more(state, copy, &claim.stamp) {
            true => answer_returned(state, held, copy, from, claim, changes),
            false => AcceptOutcome::Gone {
                incarnation: claim.incarnation,
            },
        };
    };
    let is_new = |id: &MaterialId| state.material(&held.name, id).is_none();
    let had_role = state.ended_by(&claim.stamp.epoch).is_some();
    if had_role && takes_materials(state, held) && claim.materials.iter().any(is_new) {
        return AcceptOutcome::MaterialsWanted {
            incarnation: copy.incarnation,
        };
    }
    if replica.incarnation == claim.incarnation && replica.acknowledged.is_none() {
        mark_dirty(state, changes, from, held.name.into());
        return AcceptOutcome::Stale { stamp: copy.stamp() };
    }
    if replica.acknowledged.is_some() && state.has_level(FOUNDING_LEVEL) {
        // It lives: the claim is an old one, of a life that has ended since.
        return AcceptOutcome::Stale { stamp: copy.stamp() };
    }
    // A later life of the replica was lost with the region.
    let mut key = held.clone();
    if let Some(copy) = &mut key.multi_region {
        let life = [(from, claim.incarnation)];
        let excluded = copy.excluded();
        copy.replicas.extend(standing_of(life, &excluded));
    }
    forget_holdings(state, changes, held, from);
    shared_change(state, changes, key);
    AcceptOutcome::Stale { stamp: copy.stamp() }
}

fn write_succession(state: &State, held: &Key, changes: &mut Changes, change: impl FnOnce(&mut Succession)) {
    let mut key = held.clone();
    let begun = present_succession(state, held).cloned();
    let mut succession = begun.unwrap_or_else(|| Succession::begin(state, held.multi_region.as_ref()));
    change(&mut succession);
    if let Some(copy) = &mut key.multi_region {
        copy.succession = Some(succession);
    }
    changes.put(Row::Key(Arc::new(key)));
}

impl State {
    /// Whether a key has ended everywhere: here as a primary, or where it had that role and has said so. A copy from an older backup, which
    /// holds this record, does not bring it back.
    pub(crate) fn was_destroyed(&self, key: &KeyName, held: &RecordStamp) -> bool {
        let Some((ended, own)) = self.tombstone(key).zip(self.region()) else {
            return false;
        };
        let was_primary = ended.stamp.epoch.region == own.name;
        if !self.has_level(KNOWN_ENDS_LEVEL) {
            return was_primary && self.has_level(FOUNDING_LEVEL);
        }
        // A copy from a backup that was let go still names this region, while the key may live on.
        let loss = self
            .ended_by(&ended.stamp.epoch)
            .and_then(|number| self.resolution(number));
        let had_role = was_primary && loss.is_none_or(|loss| ended.deleted_at < loss.motion.time);
        had_role || (ended.incarnation == Incarnation::ALL && *held <= ended.stamp)
    }
}
