//! Claims to the primary role of orphans: what is said, what is answered, and who takes the role. [`crate::succession`] says why
//! that is safe.

use super::adopt::{known_to_hold, standing_of};
use super::aside::note_taking;
use super::copies_left::{copies_left, knows_more};
use super::examine::{refused, refused_as_unlinked};
use super::links::links;
use super::record::{AcceptOutcome, HandoverProof, Possession, Receipt, RecordStamp};
use super::replica_set::{count_authz_change, forget_holdings, start_waiting_period};
use super::role::{MultiRegion, Replica, ReplicaPhase, Role};
use super::rotation::complete_rotation_if_held;
use super::shared_change::{mark_dirty, shared_change};
use crate::commands::{holds_all, note_materials_held, push_back};
use crate::feature_level::{
    ASIDE_LEVEL, FORGOTTEN_LEVEL, FOUNDING_LEVEL, GIVEN_UP_LEVEL, KNOWN_ENDS_LEVEL, NEW_LIFE_LEVEL,
};
use crate::key::{Deletion, DeletionDeadline, Key, KeyName};
use crate::limits::{HANDOVER_PROOFS_MAX, PENDING_WINDOW_DAYS_DEFAULT, REPLICAS_PER_KEY_MAX};
use crate::planted::{Fault, is_planted};
use crate::protocol_text::{RetryReason, StoredReason};
use crate::rows::{Region, Row, RowKey};
use crate::succession::{
    Succession, Yield, can_take, electors, electors_of, goes_before, is_known_to_hold, may_withdraw_yield,
    present_succession, taken_epoch, yielded_epoch,
};

use crate::vocabulary::{Incarnation, KeyOrigin, MaterialId, RegionName, Timestamp};
use crate::{Changes, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A region wants the primary role of an orphan, or has returned and looks for who has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The newest resolution that names lost regions.
    pub resolution: u64,
    /// It would take the role. Otherwise it only asks who has it.
    pub takes_role: bool,
    /// The life of the copy there.
    pub incarnation: Incarnation,
    /// The record that it holds.
    pub stamp: RecordStamp,
    /// The materials that it holds, in the order in which they came.
    pub materials: Vec<MaterialId>,
    /// From a copy that had the role: replicas, with their lives. Some may have been asked for when nobody else knew.
    pub replicas: BTreeMap<RegionName, Incarnation>,
    /// Shows that the sender has a copy.
    pub possession: Option<Box<Possession>>,
    /// Signed hand-overs that lead to the epoch of that record, oldest first.
    pub proofs: Vec<HandoverProof>,
    /// The copy came from a backup: whoever decides for the key is to say whether it is still wanted.
    pub unconfirmed: bool,
}

impl Claim {
    /// Refuses a claim under another resolution than the newest one here that names lost regions.
    pub(super) fn check_resolution(&self, state: &State) -> Result<(), AcceptOutcome> {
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

/// Claims the primary role of an orphan here, and takes it at once where nobody is to be asked. The caller has seen that this
/// copy may ([`crate::succession::may_claim`]).
pub(crate) fn claim(state: &State, region: &Region, held: &Key, time: Timestamp, changes: &mut Changes) {
    let begun = present_succession(state, held).cloned();
    let mut succession = begun.unwrap_or_else(|| Succession::begin(state, held.multi_region.as_ref()));
    succession.claims = true;
    succession.abstains = !can_take(state, held);
    succession
        .yielded_to
        .retain(|other| !may_withdraw_yield(state, held, other));
    let others = to_be_asked(state, held, &succession);
    for asked in electors(state).into_iter().chain(&others) {
        mark_dirty(state, changes, asked, held.name.into());
    }
    go_on(state, region, held, succession, time, changes);
}

/// Sees to it that everybody who has not yielded is asked, after a copy that claims the role has followed a newer record.
pub(super) fn ask_on(state: &State, changes: &mut Changes, key: &Key) {
    let Some(succession) = present_succession(state, key).filter(|succession| succession.claims) else {
        return;
    };
    for elector in electors(state) {
        if !succession.yielded_by.contains_key(elector) && !is_planted(Fault::ClaimsAreSentOnce) {
            mark_dirty(state, changes, elector, key.name.into());
        }
    }
}

/// Writes where the copy stands, or makes it the primary once everybody has yielded.
fn go_on(
    state: &State,
    region: &Region,
    held: &Key,
    succession: Succession,
    time: Timestamp,
    changes: &mut Changes,
) {
    let has_yielded = |elector: &&RegionName| succession.yielded_by.contains_key(*elector);
    let has_all = match is_planted(Fault::OneYieldIsEnough) {
        true => electors(state).iter().any(has_yielded),
        false => electors(state).iter().all(has_yielded),
    };
    let takes = succession.would_take() || is_last(state, region, held, &succession);
    if has_all && succession.claims && takes {
        return take(state, region, held, &succession, time, changes);
    }
    let mut key = held.clone();
    if let Some(copy) = &mut key.multi_region {
        let decider = &copy.epoch.region;
        let has_a_say = state.is_member(decider) || state.peer(decider).is_none();
        if has_all && succession.claims && copy.unconfirmed && !state.has_lost_primary(copy) && has_a_say {
            // Nobody has the key any more, nor knows what became of this copy.
            return let_go(state, held, succession, (time, false), changes);
        }
        copy.unconfirmed &= !(has_all && succession.claims);
        copy.succession = Some(succession);
    }
    changes.put(Row::Key(Arc::new(key)));
}

/// Whether a copy takes the role though its state does not allow that: every other copy that the key has left has yielded, and there would
/// be no primary otherwise.
fn is_last(state: &State, region: &Region, held: &Key, succession: &Succession) -> bool {
    let copy = held.multi_region.as_ref();
    let is_wanted = copy.is_some_and(|copy| !copy.unconfirmed || state.has_lost_primary(copy));
    is_wanted
        && succession.is_free()
        && state.has_level(FOUNDING_LEVEL)
        && not_heard(state, &region.name, held, succession).next().is_none()
}

/// Regions that may have a copy, and have not yielded. One that was dismissed while it was lost has none that counts.
fn not_heard<'a>(
    state: &'a State,
    own: &RegionName,
    held: &Key,
    succession: &'a Succession,
) -> impl Iterator<Item = RegionName> + use<'a> {
    let copy = held.multi_region.as_ref();
    let others = copy.map(|copy| copies_left(copy, own, succession).0);
    let others = others.into_iter().flat_map(BTreeMap::into_keys);
    let is_dismissed = |region: &RegionName| state.is_away(region) && !state.is_member(region);
    others.filter(move |region| !succession.yielded_by.contains_key(region) && !is_dismissed(region))
}

/// Whom a copy has yet to ask that takes the role only if it is the last: beyond the electors also lost regions that have returned.
pub(crate) fn to_be_asked(state: &State, held: &Key, succession: &Succession) -> Vec<RegionName> {
    let waits = succession.abstains && succession.is_free() && state.has_level(FOUNDING_LEVEL);
    let Some(region) = state.region().filter(|_| waits) else {
        return Vec::new();
    };
    let is_asked = |peer: &RegionName| state.outbox_row(peer, &held.name.into()).is_some();
    let others = not_heard(state, &region.name, held, succession);
    others
        .filter(|other| state.peer(other).is_some() && !state.is_away(other) && !is_asked(other))
        .collect()
}

/// A copy from a backup that is not wanted any more: its key, or its replica here, was deleted since. It goes after a waiting
/// period, its own if it has one: whoever says so may be wrong.
fn let_go(
    state: &State,
    held: &Key,
    succession: Succession,
    (time, is_final): (Timestamp, bool),
    changes: &mut Changes,
) {
    let mut key = held.clone();
    if let Some(copy) = &mut key.multi_region {
        copy.unconfirmed = false;
        copy.handover = None;
        copy.succession = Some(succession);
    }
    let deletion = Deletion::after_days(PENDING_WINDOW_DAYS_DEFAULT, time);
    key.deletion.get_or_insert(deletion).is_final |= is_final;
    if is_final {
        // A primary that was waiting for its replicas: they are gone.
        start_waiting_period(&mut key, time);
    }
    for peer in state.peers() {
        changes.remove(RowKey::Outbox(peer.name.clone(), key.name.into()));
    }
    count_authz_change(held, &mut key);
    changes.put(Row::Key(Arc::new(key)));
}

fn take(
    state: &State,
    region: &Region,
    held: &Key,
    succession: &Succession,
    time: Timestamp,
    changes: &mut Changes,
) {
    let mut key = held.clone();
    let resolution = state.resolution(succession.resolution);
    let taker = resolution.and_then(|resolution| resolution.motion.member(&region.name));
    let (Some(copy), Some((resolution, taker))) = (&mut key.multi_region, resolution.zip(taker)) else {
        return;
    };
    let epoch = taken_epoch(resolution, taker);
    let electors = electors_of(state, resolution, &region.name);
    let yields = electors.filter_map(|elector| {
        Some(HandoverProof {
            from: yielded_epoch(resolution, elector),
            to: epoch.clone(),
            signature: succession.yielded_by.get(&elector.region)?.signature.clone(),
        })
    });
    let (lives, lost) = copies_left(copy, &region.name, succession);
    if !resolution.motion.founders.is_empty() {
        copy.lost_copies.extend(lost);
    }
    note_taking(state, held, copy);
    let alone = resolution.motion.is_unfenced() && state.has_level(GIVEN_UP_LEVEL);
    copy.taken_alone = alone.then_some(resolution.digest);
    copy.role = Role::Primary;
    copy.epoch = epoch.clone();
    copy.epoch_promised = copy.epoch_promised.max(copy.epoch.counter);
    copy.replicas = standing_of(lives.iter().map(|(name, life)| (name, *life)), &copy.excluded());
    copy.handover = None;
    copy.succession = None;
    copy.unconfirmed = false;
    // What has not come by now is nowhere.
    copy.creating = false;
    copy.proofs.extend(yields);
    let surplus = copy.proofs.len().saturating_sub(HANDOVER_PROOFS_MAX);
    copy.proofs.drain(..surplus);
    // It was to be destroyed from here on, but not from when on it claimed the role.
    if let Some(deletion) = key.deletion.as_mut().filter(|_| !lives.is_empty()) {
        deletion.deadline = DeletionDeadline::AwaitingReplicas;
        deletion.shown_date = None;
    }
    if lives.is_empty() && state.has_level(NEW_LIFE_LEVEL) {
        start_waiting_period(&mut key, time);
    }
    count_authz_change(held, &mut key);
    known_to_hold(state, changes, &key, &BTreeSet::new());
    for peer in state.peers() {
        changes.remove(RowKey::Outbox(peer.name.clone(), key.name.into()));
    }
    complete_rotation_if_held(state, changes, &mut key, time);
    shared_change(state, changes, key);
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

/// Whether materials that a returned region alone has are added to the key's. Of imported ones there would be commitments only, and
/// the key would wait for an import; as it does anyway while it has none.
pub(super) fn takes_materials(state: &State, key: &Key) -> bool {
    key.origin != KeyOrigin::External || lacks_material(state, key)
}

/// Whether this copy is from before the first import into its key.
pub(super) fn lacks_material(state: &State, key: &Key) -> bool {
    state.materials_of(key.name, 0).next().is_none() && state.has_level(FOUNDING_LEVEL)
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

/// Notes what a region has said to the claim of this copy, or to the record that it was sent because it knew less.
pub(crate) fn note_claim_answer(
    state: &State,
    region: &Region,
    receipt: &Receipt,
    held: &Key,
    time: Timestamp,
    changes: &mut Changes,
) {
    let Some(mut succession) = present_succession(state, held).cloned() else {
        return;
    };
    let from = &receipt.from;
    let own_life = held.multi_region.as_ref().map(|copy| copy.incarnation);
    match &receipt.outcome {
        AcceptOutcome::Yielded {
            resolution,
            incarnation,
            signature,
        } if *resolution == succession.resolution && own_life == Some(receipt.incarnation) => {
            let (incarnation, signature) = (*incarnation, signature.clone());
            let yielded = Yield {
                incarnation,
                signature,
            };
            succession.yielded_by.insert(from.clone(), yielded);
        }
        // It does not know of this copy, and does not yield to it: the role is another one's.
        AcceptOutcome::Gone { incarnation }
            if own_life == Some(*incarnation) && own_life == Some(receipt.incarnation) =>
        {
            succession.yielded_to.insert(from.clone());
            if held.multi_region.as_ref().is_some_and(|copy| copy.unconfirmed) {
                let is_final = state.has_level(KNOWN_ENDS_LEVEL);
                return let_go(state, held, succession, (time, is_final), changes);
            }
            let reason = RetryReason::ClaimantUnknown.into();
            push_back(state, from, &held.name.into(), reason, changes);
            return go_on(state, region, held, succession, time, changes);
        }
        AcceptOutcome::MaterialsWanted { incarnation } => {
            succession.behind.insert(from.clone(), *incarnation);
        }
        AcceptOutcome::Adopted { .. } | AcceptOutcome::Stale { .. } | AcceptOutcome::Gone { .. }
            if succession.behind.get(from) == Some(&receipt.incarnation) =>
        {
            let progressed = note_materials_held(state, receipt, changes);
            if !progressed || holds_all(state, changes, held, from) {
                succession.behind.remove(from);
            }
        }
        AcceptOutcome::Refused { .. } if succession.behind.contains_key(from) => {
            // The claim was refused because that region lacks the record, which is on its way. If it refuses that, too, it has
            // yielded meanwhile, or says again what it lacks.
            if succession.behind.get(from) != Some(&receipt.incarnation) {
                return;
            }
            succession.behind.remove(from);
        }
        AcceptOutcome::Refused { .. } => {
            let reason = StoredReason::from_receipt(receipt);
            return push_back(state, from, &held.name.into(), reason, changes);
        }
        AcceptOutcome::Stale { stamp } => {
            let reason = RetryReason::RoleAlreadyHeld(&stamp.epoch.region).into();
            return push_back(state, from, &held.name.into(), reason, changes);
        }
        _ => return,
    }
    let waits = succession.claims && !succession.yielded_by.contains_key(from);
    if !waits && !succession.behind.contains_key(from) {
        changes.remove(RowKey::Outbox(from.clone(), held.name.into()));
    }
    go_on(state, region, held, succession, time, changes);
}
