//! Classifies a key's record from another region. `examine` turns the resulting rule into a response.

use super::epoch_chain::{holder_may_be_at, links};
use super::incoming::RecordView;
use super::protection::believes_without_proof;
use crate::State;
use crate::fault_injection::{Fault, is_injected, keys_per_account};
use crate::feature_level::{
    DECLINES_LEVEL, FORGOTTEN_ACTIONS_LEVEL, MANAGEMENT_LEVEL, READMISSION_LEVEL, REFORM_COUNCIL_LEVEL,
    REVOKED_TAKEOVER_LEVEL, WIDER_RECOVERY_LEVEL,
};
use crate::model::identity::AccountStatus;
use crate::model::key::Key;
use crate::model::multi_region::{MultiRegion, RecordStamp, Role, Tombstone};
use crate::named_rules::named_rules;
use crate::state::copies::{
    accepts_lost_materials, current_failover, expects_copy_in, has_newer_record, is_known_to_hold,
    lacks_material, stores_lost_materials, used_materials,
};
use crate::state::{ClaimStatus, CopyStatus};
use crate::vocabulary::{Epoch, Incarnation, MaterialId, Principal, RegionName};
use std::sync::Arc;

named_rules! {
    /// How a region responds to a well-formed record of a key. The first rule whose condition holds applies.
    pub(crate) enum RecordRule<'a> {
        /// This region is rolled back or awaits readmission, and the record offers it the role or concerns an
        /// existing copy. Refuse: the region cannot know yet what it did, or who was declared lost.
        Fenced,
        /// The record offers the role, but a tombstone here has a later epoch. Reply `Stale`. After `Gone`
        /// the sender would resume as primary, although this region may have taken the role and passed it on.
        /// The rule also applies if this region took the role as a protected key's owner, has deleted the
        /// key, and still owes the sender its notice.
        OfferOutdated(&'a RecordStamp),
        /// A single-Region key has the same id here. Refuse. If the sender proves that it has a copy of that key, and this
/// region was restored from before the conversion, convert the key first.
        NotMultiRegion,
        /// The record is for an incarnation of the replica that has a tombstone here. Reply `Gone`. For a protected key,
/// so is a newer record for another incarnation. The primary then requests a new one, which the copy here adopts.
        /// A discarded copy of a multi-Region key also counts as deleted if the record names no incarnation.
        IncarnationDeleted,
        /// The record is for another incarnation than the copy here, and is not newer. Reply `Stale`.
        OtherIncarnationOutdated(RecordStamp),
        /// The record is for another incarnation than the copy here, and is newer. Refuse.
        OtherIncarnation,
        /// The record is older and its epoch has ended. This copy is claiming, or it is the primary and the
        /// sender is a replica or proves possession. Store only the record's materials, and reply `Stale`.
        MergeLostMaterials(&'a Arc<Key>),
        /// The record is older than the copy here. Reply `Stale`.
        Outdated(RecordStamp),
        /// No copy exists here, and the record is not newer than the tombstone. Reply `Stale`.
        OlderThanTombstone(&'a RecordStamp),
        /// The record's epoch, or the epoch that it offers, comes from a resolution that is unknown here.
        /// Refuse.
        UnknownResolution(u64),
        /// The sender is not the record's primary, and that primary is not lost. Refuse. The rule also applies if a
/// partner requests a copy of a protected key, unless a failover or a split brain explains that.
        NotFromPrimary,
        /// A resolution has ended the record's epoch or the epoch that it offers. Refuse, unless this copy is
        /// claiming and the sender has a copy: a claimant must learn everything that other copies know. If
        /// this copy yielded under an earlier resolution that ended the epoch, the sender must prove
        /// possession. For a protected imported key, it is enough that the sender is not lost, or has returned.
        EpochEnded(u64),

        // A copy exists here.
        /// One of the next two rules would apply, but this copy is an orphan after a split brain and the
        /// record's epoch has ended. Store only the record's materials, so that its ciphertexts can be
        /// decrypted.
        MergeSplitBrainMaterials(&'a Arc<Key>),
        /// No chain of proofs leads from the epoch here to the record's. Refuse, unless this copy is restored
        /// and the sender proves that it has a copy.
        UnlinkedEpoch(&'a Epoch),
        /// The record names a new primary at an epoch that this copy has promised not to accept. Refuse, with
        /// the same exception.
        EpochPromised,
        /// This copy is an orphaned former primary, or is restored and its recorded primary is lost. It has a
        /// material that the record does not list, or has rotated to a protected key's imported material that
        /// the record lists as unused. Refuse until its claim has delivered the material.
        PrimaryLacksMaterials,
        /// The record changes the key's spec, usage, origin or owner, or replaces its KMIP object. Refuse.
        ImmutableFieldChanged,
        /// The record offers this region the primary role, and its epoch has not ended. A `HandoverRule`
        /// decides.
        HandoverOffered(&'a Arc<Key>, &'a Epoch),
        /// No other rule applies to the copy here. Follow the record. A former primary becomes a replica. A
        /// restored copy is confirmed, unless the epoch has ended or the role is offered to a third region.
        Follow(&'a Arc<Key>),

        // No copy exists here.
        /// The record has no creation parameters, and a failover or a restore explains why the replica is
        /// missing. Write a tombstone and reply `Gone`, so that the replica can be requested again.
        NeverCreated,
        /// The record has no creation parameters, and nothing explains why the replica is missing. Refuse.
        CreationMissing,
        /// The replica was requested before the newest loss. Refuse until the primary has joined that
        /// generation.
        CreationOutdated,
        /// The caller of ReplicateKey belongs to another account than the key. Refuse.
        ForeignAccount(&'a Principal),
        /// The key's account is disabled or deleted here. Refuse.
        AccountInactive,
        /// The account has reached its key quota. Write a tombstone and refuse, which is permanent.
        QuotaReached,
        /// The account has reached its key quota, below feature level 5 or for a protected key. Refuse; the primary retries.
        QuotaReachedRetry,
        /// No other rule applies. Create the replica.
        Create,
    }
}

/// Selects the rule for a record whose addresses and form have been checked.
pub(super) fn classify_record<'a>(state: &'a State, view: &'a RecordView<'_>) -> RecordRule<'a> {
    let held = state.key(&view.key);
    if state.has_level(FORGOTTEN_ACTIONS_LEVEL) {
        let offered = view.offered_here(state);
        if !state.may_contact_peers() && (offered.is_some() || held.is_some()) {
            return RecordRule::Fenced;
        }
        if let Some((offered, tombstone)) = offered.zip(state.tombstone(&view.key))
            && is_offer_outdated(state, view, offered, tombstone)
        {
            return RecordRule::OfferOutdated(&tombstone.stamp);
        }
    }
    match held {
        Some(key) => classify_for_copy(state, view, key),
        None => classify_without_copy(state, view),
    }
}

/// Whether the tombstone shows that the sender of an offer must not resume as primary.
///
/// If the owner took the role and then deleted the key, its notice ends the handover. A sender that resumed
/// first would revive the key, in an epoch that the copies which followed the owner can never accept.
fn is_offer_outdated(state: &State, view: &RecordView<'_>, offered: &Epoch, tombstone: &Tombstone) -> bool {
    if tombstone.stamp.epoch.counter > offered.counter {
        return true;
    }

    let is_owner = view.record.owner() == Some(&offered.region);
    let has_deleted = tombstone.stamp.epoch == *offered && state.key(&view.key).is_none();
    let owes_notice = tombstone.abandoned.get(view.from) == Some(&Incarnation::ALL);
    is_owner && has_deleted && owes_notice && state.has_level(MANAGEMENT_LEVEL)
}

fn classify_for_copy<'a>(state: &State, view: &'a RecordView<'_>, key: &'a Arc<Key>) -> RecordRule<'a> {
    let Some(copy) = &key.multi_region else {
        return RecordRule::NotMultiRegion;
    };
    let record = view.record;
    let known = copy.stamp();

    // A protected key has one copy in each region, whichever request created it.
    let is_renamed =
        key.owner().is_some() && view.creation.is_some() && record.stamp > known && !has_ended(state, view);
    if view.replica_incarnation != copy.incarnation && !is_renamed {
        let is_unknown = view.replica_incarnation == Incarnation::UNKNOWN;
        // A third site may have reported the deletion of a key that was recovered since. The discarded copy sends no more
        // claims, so the new primary would never learn its incarnation, and would wait for it.
        let is_discarded = is_unknown
            && key.owner().is_none()
            && key.was_destroyed()
            && state.has_level(WIDER_RECOVERY_LEVEL);
        return if has_ended(state, view)
            || is_discarded
            || (key.owner().is_some() && record.stamp > known && !is_unknown)
        {
            RecordRule::IncarnationDeleted
        } else if record.stamp <= known {
            RecordRule::OtherIncarnationOutdated(known)
        } else {
            RecordRule::OtherIncarnation
        };
    }

    if record.stamp < known && !is_injected(Fault::OlderRecordsReplaceNewer) {
        return if merges_lost_materials(state, view, key, copy) {
            RecordRule::MergeLostMaterials(key)
        } else {
            RecordRule::Outdated(known)
        };
    }
    if let Some(rule) = classify_generation(state, view, Some(key)) {
        return rule;
    }

    // The proofs for the handovers since a backup may no longer exist, so a restored copy trusts possession.
    if let Some(rule) = classify_owner(state, view, copy)
        && !is_confirmed_by(state, view, key, copy)
    {
        return if merges_split_brain_materials(state, view, key, copy) {
            RecordRule::MergeSplitBrainMaterials(key)
        } else {
            rule
        };
    }

    let has_lost_material = if accepts_lost_materials(state, key) {
        has_unlisted_material(state, view)
    } else {
        has_unknown_import(state, view, key)
    };
    if has_lost_material && must_send_materials_first(state, view, copy) {
        return RecordRule::PrimaryLacksMaterials;
    }

    let replaces_object = key
        .kmip_object()
        .zip(record.kmip.as_deref())
        .is_some_and(|(held, shipped)| {
            !held.is_same_object(shipped) || key.current_material != record.current_material
        });
    let changes_type = (record.spec, record.usage, record.origin) != (key.spec, key.usage, key.origin);
    if changes_type || replaces_object || record.owner() != key.owner() {
        return RecordRule::ImmutableFieldChanged;
    }

    match view.offered_here(state) {
        // The failover order, not the offer, selects the successor of a lost region.
        Some(epoch) if !view.is_of_lost_region(state) => RecordRule::HandoverOffered(key, epoch),
        _ => RecordRule::Follow(key),
    }
}

/// Whether a site that sends parcels has taken over the key from this copy's lost primary, and does not know this copy
/// yet. A copy that has rejoined without a claim follows that site already.
pub(super) fn is_from_successor(state: &State, view: &RecordView<'_>, key: &Key) -> bool {
    let Some(copy) = key.multi_region.as_deref() else {
        return false;
    };
    let is_returning = match state.copy_status(copy) {
        CopyStatus::PrimaryLost => true,
        CopyStatus::Replica => {
            view.replica_incarnation == Incarnation::UNKNOWN && copy.epoch.region == *view.from
        }
        _ => false,
    };

    state.exchanges_parcels()
        && state.exchange(view.from).is_some()
        && is_returning
        && view.record.owner() == key.owner()
        && classify_generation(state, view, None).is_none()
        && classify_owner(state, view, copy).is_none()
}

/// Selects the rule for a record of a key that has no copy in this region.
///
/// Such a key has no known owner here, so any paired region is allowed to offer a replica. That also holds
/// after a tombstone, because the primary role might have moved since through regions that left no trace
/// here.
fn classify_without_copy<'a>(state: &'a State, view: &'a RecordView<'_>) -> RecordRule<'a> {
    if has_ended(state, view) {
        return RecordRule::IncarnationDeleted;
    }
    if let Some(tombstone) = state.tombstone(&view.key)
        && view.record.stamp <= tombstone.stamp
        && !is_injected(Fault::TombstonesAreIgnored)
    {
        return RecordRule::OlderThanTombstone(&tombstone.stamp);
    }
    if let Some(rule) = classify_generation(state, view, None) {
        return rule;
    }

    let owner = view.record.owner();
    if view.creation.is_some() && owner.is_some_and(|owner| !may_act_for(state, view, owner)) {
        return RecordRule::NotFromPrimary;
    }

    let generation = view.record.stamp.epoch.generation();
    let Some(creation) = view.creation else {
        // Only a lost primary knew the parameters, or the replica was created after this region's backup.
        let was_restored = state.has_level(READMISSION_LEVEL) && state.is_readmitted();
        return if generation > 0 || was_restored {
            RecordRule::NeverCreated
        } else {
            RecordRule::CreationMissing
        };
    };
    if generation < state.generation() {
        return RecordRule::CreationOutdated;
    }

    if creation.principal.account() != view.key.account {
        return RecordRule::ForeignAccount(&creation.principal);
    }
    let account = state.account(view.key.account);
    if owner.is_none() && account.is_some_and(|account| account.status != AccountStatus::Active) {
        return RecordRule::AccountInactive;
    }
    if state.key_count_of(view.key.account) >= keys_per_account() {
        return if state.has_level(DECLINES_LEVEL) && owner.is_none() {
            RecordRule::QuotaReached
        } else {
            RecordRule::QuotaReachedRetry
        };
    }

    RecordRule::Create
}

/// Whether the sender may request a copy of a protected key of `owner` in this region.
fn may_act_for(state: &State, view: &RecordView<'_>, owner: &RegionName) -> bool {
    let is_own = state.region().is_some_and(|own| own.name == *owner);
    let was_lost = state.loss(owner).is_some();
    if owner == view.from || (is_own && (was_lost || state.tombstone(&view.key).is_some())) {
        return true;
    }

    state.has_level(MANAGEMENT_LEVEL) && (was_lost || state.has_lost_split_brain(view.from))
}

/// The rule that rejects a record because of the council's resolutions, if any.
fn classify_generation<'a>(
    state: &State,
    view: &RecordView<'_>,
    held: Option<&Key>,
) -> Option<RecordRule<'a>> {
    let epoch = &view.record.stamp.epoch;
    let next = view.record.handover.as_ref().unwrap_or(epoch);
    let known = state.generation();
    if let Some(unknown) = [epoch, next].iter().find(|epoch| epoch.generation() > known) {
        return Some(RecordRule::UnknownResolution(unknown.generation()));
    }
    let collects = held.is_some_and(|key| collects_ended_records(state, view, key));
    match state.ended_by(epoch).or(state.ended_by(next)) {
        None if view.is_reported() => Some(RecordRule::NotFromPrimary),
        Some(resolution) if !collects && !is_injected(Fault::EndedEpochsAreAccepted) => {
            Some(RecordRule::EpochEnded(resolution))
        }
        _ => None,
    }
}

/// The rule that rejects the record's primary, if any. The role passes from the recorded primary to another
/// region only by a signed handover or by a resolution.
fn classify_owner<'a>(state: &State, view: &RecordView<'_>, copy: &'a MultiRegion) -> Option<RecordRule<'a>> {
    let next = &view.record.stamp.epoch;
    if !links(state, state.last_valid_epoch(copy), next, view.proofs) {
        return Some(RecordRule::UnlinkedEpoch(&copy.epoch));
    }
    let is_promised = !holder_may_be_at(&copy.epoch, next) && next.counter <= copy.epoch_promised;
    is_promised.then_some(RecordRule::EpochPromised)
}

/// Whether this copy is claiming, and therefore accepts the sender's record from an ended epoch.
fn collects_ended_records(state: &State, view: &RecordView<'_>, key: &Key) -> bool {
    let Some((own, copy)) = current_failover(state, key).zip(key.multi_region.as_deref()) else {
        return false;
    };
    // This copy yielded earlier, so another may have taken the role. A region that does not know that it was
    // lost sends no proof of possession, and would count this receipt for a change that the new primary
    // lacks.
    let ended_by = state.ended_by(&view.record.stamp.epoch);
    let is_late = ended_by.is_some_and(|ended| ended <= own.yielded_before);

    // The copies of an imported key may have no material in common, so that no proof can be verified. A region that has
    // returned knows that it was lost.
    let knows_of_loss = key.is_protected_import() && !state.is_lost(view.from);
    let may_hold = view.has_copy || (is_known_to_hold(copy, view.from) && (!is_late || knows_of_loss));
    state.claim_status(key) == ClaimStatus::Claiming && (may_hold || is_confirmed_by(state, view, key, copy))
}

/// Whether this copy stores the materials of a record that is older than its own.
fn merges_lost_materials(state: &State, view: &RecordView<'_>, key: &Key, copy: &MultiRegion) -> bool {
    let collects = match state.claim_status(key) {
        ClaimStatus::Claiming => true,
        ClaimStatus::Responding | ClaimStatus::Querying => false,
        ClaimStatus::NotStarted => {
            // Only this region's former incarnation may have known of the sender's replica.
            let is_newer = has_newer_record(state, copy, &view.record.stamp);
            let proves_copy = (view.has_copy && state.has_level(READMISSION_LEVEL))
                || (lacks_material(state, key) && is_newer);
            state.has_role(key) && (proves_copy || expects_copy_in(key, view.from))
        }
    };
    collects && view.is_of_lost_region(state) && stores_lost_materials(state, key)
}

/// Whether this copy stores the materials of a record from the other side of a split brain.
fn merges_split_brain_materials(state: &State, view: &RecordView<'_>, key: &Key, copy: &MultiRegion) -> bool {
    state.is_orphan(copy)
        && state.is_break_glass()
        && accepts_lost_materials(state, key)
        && view.is_of_lost_region(state)
        && state.has_level(REVOKED_TAKEOVER_LEVEL)
}

/// Whether this region has a material of the key that the record does not list.
fn has_unlisted_material(state: &State, view: &RecordView<'_>) -> bool {
    let is_listed = |id: MaterialId| view.known_materials.iter().any(|known| known.material_id == id);
    state
        .materials_of(view.key, 0)
        .any(|held| !is_listed(held.material_id))
}

/// Whether this copy of a protected key has used an imported material that the record's primary lacks, or would remove
/// as unused. Only an orphan can report that, so the copy must do so before it follows.
fn has_unknown_import(state: &State, view: &RecordView<'_>, key: &Key) -> bool {
    key.is_protected_import()
        && view.record.import.is_some()
        && !view.is_of_lost_region(state)
        && used_materials(state, key).any(|id| !view.has_used_import(id))
}

/// Whether this copy must send its materials to the new primary before it follows. A former primary may have
/// rotated unseen, and a restored copy may come from a newer backup than the primary's.
fn must_send_materials_first(state: &State, view: &RecordView<'_>, copy: &MultiRegion) -> bool {
    let is_member = state.is_council_member();
    let had_role = state.is_orphan(copy) && copy.role == Role::Primary;
    // Only a member can send materials, through a claim. A fenced region can once it is readmitted.
    let can_tell = is_member || state.check_fence().is_err();
    let is_restored =
        state.copy_status(copy) == CopyStatus::RestoredPrimaryLost && state.has_level(REFORM_COUNCIL_LEVEL);
    // The owner of a protected key may be the one that was restored.
    let is_protected = view.record.owner().is_some() && state.has_lost_primary(copy);
    (had_role && is_member) || ((is_restored || is_protected) && can_tell && !view.is_of_lost_region(state))
}

/// Whether a restored copy accepts the record without a chain of proofs. The sender must prove possession of
/// the key's material. If the copy has no material to verify that with, only a forwarded record of the same
/// primary is accepted, or one of a protected key from a sender that it [`believes_without_proof`].
fn is_confirmed_by(state: &State, view: &RecordView<'_>, key: &Key, copy: &MultiRegion) -> bool {
    let same_primary = view.is_reported() && view.record.stamp.epoch.region == copy.epoch.region;
    let is_same_history = key.current_material.is_none() && same_primary;
    let is_believed = key.is_protected_import() && believes_without_proof(state, key, view.from);
    (copy.unconfirmed && (view.has_copy || is_same_history || is_believed))
        || (view.has_copy && is_discarded_after_restore(state, key, copy))
}

/// Whether the restored owner of a protected key has discarded its copy, because a partner reported the
/// key as deleted. Another partner may have taken the key over nonetheless.
fn is_discarded_after_restore(state: &State, key: &Key, copy: &MultiRegion) -> bool {
    let is_restored = state.region().is_some_and(|own| {
        key.owner() == Some(&own.name) && state.may_be_restored_since(&own.name, &copy.epoch)
    });

    is_restored && key.was_destroyed() && state.is_orphan(copy) && state.has_level(MANAGEMENT_LEVEL)
}

fn has_ended(state: &State, view: &RecordView<'_>) -> bool {
    let ended = |tombstone: &Arc<Tombstone>| tombstone.covers(view.replica_incarnation);
    state.tombstone(&view.key).is_some_and(ended) && !is_injected(Fault::TombstonesAreIgnored)
}
