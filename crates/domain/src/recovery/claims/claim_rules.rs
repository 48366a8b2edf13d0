//! Classifies another region's claim. `responder` applies the resulting rule.

use super::eligibility::is_eligible;
use crate::State;
use crate::council::electors::precedes;
use crate::fault_injection::{Fault, is_injected};
use crate::feature_level::{
    CANCELLATIONS_LEVEL, DELETION_NOTICES_LEVEL, FORGOTTEN_ACTIONS_LEVEL, REFORM_COUNCIL_LEVEL,
    REJOIN_AFTER_HANDOVER_LEVEL, REVOKED_TAKEOVER_LEVEL, SINGLE_TAKEOVER_LEVEL, SPLIT_BRAIN_REPLICAS_LEVEL,
    TOMBSTONE_HISTORY_LEVEL, WIDER_RECOVERY_LEVEL,
};
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{MultiRegion, RecordStamp};
use crate::model::recovery::Claim;
use crate::model::rows::Region;
use crate::multi_region::keys::epoch_chain::{has_revoked_record, links};
use crate::named_rules::named_rules;
use crate::state::copies::{
    accepts_lost_materials, expects_copy_in, has_newer_record, is_known_to_hold, lacks_material,
    wants_lost_material,
};
use crate::state::{ClaimStatus, CopyStatus};
use crate::vocabulary::{Incarnation, MaterialId, RegionName};

named_rules! {
    /// How a region responds to a claim. The first rule whose condition holds applies.
    pub(crate) enum ClaimRule {
        /// The claim names another resolution than the newest one here that declared a region lost. Refuse.
        WrongResolution,
        /// The claimant is not a member of the council. Refuse.
        NotMember,
        /// This region is rolled back or awaits readmission. Refuse.
        Fenced,
        /// A tombstone here shows that the key was deleted everywhere. The claimant's copy is restored or
        /// protected, or the next rule would apply. Reply `Gone`.
        KeyDeleted,
        /// This region has no copy, and a tombstone shows that the key has had a primary since the claim's
        /// resolution. Reply `Stale`, because a yield would allow a second takeover in that epoch. If the
        /// council has ever used break-glass, a tombstone that is older than the resolution does not count.
        AlreadyTakenOver(RecordStamp),
        /// This region has no copy. Yield without storing anything: no replica that was requested before the
        /// resolution can be created here any more.
        NoCopy,
        /// The restored copy of a protected key here was discarded, because a peer reported the key as deleted.
        /// Yield as if there were no copy, so that a claimant which has yielded to this one can take the role.
        Discarded,
        /// A single-Region key has the same id here. Refuse. The key may be converted first, as for a record.
        NotMultiRegion,

        // The claimant's copy is restored, and the copy here is not an orphan and has not missed a handover.
        /// The claimant is restored, and this copy is a replica or is handing over, so it cannot confirm the
        /// claimant. Reply `Stale`.
        RestoredNotPrimary,
        /// The claimant is restored and is not a replica of this primary. Reply `Gone`. If its record is
        /// newer than what was known at a failover, or the key is protected, the `Returned` rules apply instead.
        RestoredNotWanted,
        /// The restored copy's epoch has ended, and it has materials that this primary lacks. Reply
        /// `MaterialsWanted`. If the claimant has proved its copy, this precedes the previous rule's `Gone`.
        RestoredHasMaterials,
        /// The restored replica has the recorded incarnation, is not released, and has acknowledged no record.
        /// Queue the record, which confirms it, and reply `Stale`.
        RestoredConfirmed,
        /// The replica in the claimant's region has acknowledged a record, so the claim is an old one. Reply
        /// `Stale`.
        RestoredClaimOutdated,
        /// The recorded replica is released, or was lost with its region and the backup holds an earlier one.
        /// Record the restored replica in its place, ship the record, and reply `Stale`.
        RestoredReplacesReplica,

        // The copy here is not an orphan, and its record is newer than the claimant's.
        /// The claimant is behind, and this copy is a replica of a primary that is not lost, or this copy is
        /// handing over to a third region. Reply `Stale`.
        ReturnedNotPrimary,
        /// The claimant is behind, is not a replica of this primary, and has not proved that it has a copy.
        /// Reply `Stale`.
        ReturnedUnknown,
        /// The claimant is behind, but has materials that this primary lacks. Reply `MaterialsWanted`.
        ReturnedHasMaterials,
        /// The claimant is behind. Record it as a replica, together with the replicas that only it knew as
        /// the lost primary. Ship the record and reply `Stale`.
        ReturnedRejoins,

        // The claimant competes for the primary role.
        /// The claimant only queries. Refuse. The rule does not apply if the claimant may be the last
        /// candidate: this copy missed a handover, or it is an orphan and the claimant's epoch has ended.
        NoPrimaryYet,
        /// The claimant has not proved that it has a copy, and this copy does not list it. Reply `Gone`.
        CopyNotProven,
        /// This orphan has a newer record or more materials, and the claimant only queries, so it would not
        /// accept them. Refuse. The rule also applies if only a relayed handover makes the claimant's record look newer.
        NewerHere,
        /// This orphan has a newer record or more materials. Queue them for the claimant, and refuse.
        SendNewerRecord,
        /// No chain of proofs leads from the epoch here to the claimant's. Refuse. The exceptions are a copy
        /// that cannot compete after a split brain, and a restored copy to which the claimant proved its
        /// copy.
        UnlinkedEpoch,
        /// This copy is not an orphan, and the claimant's record names a third region as primary, which is
        /// not lost. Refuse.
        PrimaryNotLost,
        /// The claimant only queries, and this copy intends to take the role, or may yet withdraw a yield
        /// because it took the role on the losing side of a split brain. Refuse.
        ResponderWillClaim,
        /// This orphan precedes the claimant in the failover order, and either intends to take the role or is
        /// not behind a claimant that only queries. Refuse. The rule does not apply if this copy took the
        /// role on the losing side of a split brain, and proofs lead to the claimant's epoch.
        ResponderGoesFirst,
        /// No other rule applies. Store the yield, and reply `Yielded`.
        Yield,
    }
}

/// Selects the rule for a claim from the region `from`.
pub(super) fn classify_claim(
    state: &State,
    region: &Region,
    from: &RegionName,
    name: &KeyName,
    claim: &Claim,
) -> ClaimRule {
    if claim.resolution != state.generation() {
        return ClaimRule::WrongResolution;
    }
    if !state.is_member(from) {
        return ClaimRule::NotMember;
    }
    if !state.may_contact_peers() {
        return ClaimRule::Fenced;
    }

    let Some(held) = state.key(name) else {
        if state.was_destroyed(name, &claim.stamp) && may_report_deletion(state, region, from, name, claim) {
            return ClaimRule::KeyDeleted;
        }
        return earlier_takeover(state, name, claim).map_or(ClaimRule::NoCopy, ClaimRule::AlreadyTakenOver);
    };
    let Some(copy) = &held.multi_region else {
        return ClaimRule::NotMultiRegion;
    };
    let is_discarded = held.owner().is_some() && held.was_destroyed() && state.is_orphan(copy);
    if is_discarded && claim.possession.is_some() && state.has_level(CANCELLATIONS_LEVEL) {
        return ClaimRule::Discarded;
    }

    let case = ClaimCase {
        state,
        region,
        from,
        claim,
        held,
        copy,
        status: state.copy_status(copy),
    };
    if !case.status.is_orphan() && claim.unconfirmed && !case.missed_handover() {
        return case.classify_restored();
    }
    if !case.status.is_orphan() && copy.stamp() > claim.stamp {
        return case.classify_returned();
    }
    case.classify_competing()
}

/// Whether this region reports a deletion to the claimant. That of a protected key goes only to its restored owner, or comes
/// from its unfenced owner.
fn may_report_deletion(
    state: &State,
    region: &Region,
    from: &RegionName,
    name: &KeyName,
    claim: &Claim,
) -> bool {
    if name.key_id.is_multi_region() {
        return claim.unconfirmed || earlier_takeover(state, name, claim).is_some();
    }
    state.tombstone(name).is_some_and(|ended| {
        let owner = &ended.stamp.epoch.region;
        claim.stamp <= ended.stamp
            && ((owner == from && claim.unconfirmed) || (*owner == region.name && !region.fenced))
    })
}

/// The stamp of a tombstone here, if it shows that the key has had a primary since the claim's resolution.
fn earlier_takeover(state: &State, name: &KeyName, claim: &Claim) -> Option<RecordStamp> {
    let tombstone = state.tombstone(name)?;
    let stamp = &tombstone.stamp;

    // The losing side of a split brain may have used the same resolution number. Only the time can show that.
    let is_older = tombstone.deleted_at < state.resolution(claim.resolution)?.motion.time;
    let may_be_void = is_older && state.has_used_break_glass();
    let is_taken = !may_be_void && stamp.epoch.generation() == claim.resolution && *stamp > claim.stamp;

    (is_taken && state.has_level(SINGLE_TAKEOVER_LEVEL)).then(|| stamp.clone())
}

/// A claim, and this region's copy of the claimed key.
struct ClaimCase<'a> {
    state: &'a State,
    region: &'a Region,
    from: &'a RegionName,
    claim: &'a Claim,
    held: &'a Key,
    copy: &'a MultiRegion,
    status: CopyStatus,
}

impl ClaimCase<'_> {
    /// Selects the rule for a claim from a restored copy, which queries whether it is still wanted. The copy
    /// here is not an orphan.
    fn classify_restored(&self) -> ClaimRule {
        let Self {
            state, claim, copy, ..
        } = *self;
        // The target of a handover may have taken the role and created that replica.
        let may_have_left =
            self.status == CopyStatus::HandingOver && state.has_level(FORGOTTEN_ACTIONS_LEVEL);
        if self.status == CopyStatus::Replica || may_have_left {
            return ClaimRule::RestoredNotPrimary;
        }

        let has_materials = self.claimed_epoch_has_ended() && self.claimant_has_new_materials();
        let Some(replica) = copy.replicas.get(self.from) else {
            if has_newer_record(state, copy, &claim.stamp) || self.held.owner().is_some() {
                return self.classify_returned();
            }

            // A restored primary that has taken the role again may not know its own successor. That copy has
            // the same stamps as a deleted replica, so it is discarded too. It sends its materials first,
            // because no other region may have them.
            return if has_materials && self.claimant_proves_copy() && state.has_level(CANCELLATIONS_LEVEL) {
                ClaimRule::RestoredHasMaterials
            } else {
                ClaimRule::RestoredNotWanted
            };
        };
        if has_materials {
            return ClaimRule::RestoredHasMaterials;
        }
        // A pending release would hold up the record, and the claimant refuses that release until it is confirmed.
        let is_released = self.held.owner().is_some()
            && copy.abandoned.contains_key(self.from)
            && state.has_level(CANCELLATIONS_LEVEL);
        if replica.incarnation == claim.incarnation && replica.acknowledged.is_none() && !is_released {
            return ClaimRule::RestoredConfirmed;
        }
        if replica.acknowledged.is_some() && state.has_level(REFORM_COUNCIL_LEVEL) {
            return ClaimRule::RestoredClaimOutdated;
        }
        ClaimRule::RestoredReplacesReplica
    }

    /// Selects the rule for a claimant that does not know yet that the key has a primary: whether it rejoins
    /// as a replica, must send its materials first, or is only told that it is behind.
    fn classify_returned(&self) -> ClaimRule {
        // The target may have taken the role already. It would never learn of a replica that rejoined here, because
        // that replica would stop claiming.
        let handover = self.copy.handover.as_deref();
        let may_have_left = handover.is_some_and(|offer| offer.target != *self.from)
            && self.state.has_level(REJOIN_AFTER_HANDOVER_LEVEL);
        if self.status == CopyStatus::Replica || may_have_left {
            return ClaimRule::ReturnedNotPrimary;
        }

        // Only the lost primary may have known of the claimant's replica.
        if !expects_copy_in(self.held, self.from) && !self.claimant_proves_copy() {
            return ClaimRule::ReturnedUnknown;
        }
        if self.claimant_has_new_materials() && !is_injected(Fault::ReturnedMaterialsAreIgnored) {
            return ClaimRule::ReturnedHasMaterials;
        }
        ClaimRule::ReturnedRejoins
    }

    /// Selects the rule for a claim that competes for the primary role: `Yield`, or the first reason not to
    /// yield.
    fn classify_competing(&self) -> ClaimRule {
        let Self {
            state,
            claim,
            copy,
            from,
            ..
        } = *self;
        let is_orphan = self.status.is_orphan();

        if !self.claimant_may_take_role() {
            return ClaimRule::NoPrimaryYet;
        }
        if !self.claimant_proves_copy() && !is_known_to_hold(copy, from) {
            // `Gone` would tell the copy of a protected key that the key was deleted.
            return if self.held.owner().is_some() {
                ClaimRule::NoPrimaryYet
            } else {
                ClaimRule::CopyNotProven
            };
        }

        if is_orphan && self.has_newer_changes() && !is_injected(Fault::NewerChangesAreIgnored) {
            // A refused record would be shipped again and again, in place of this copy's own claim.
            return if !claim.takes_role && state.has_level(FORGOTTEN_ACTIONS_LEVEL) {
                ClaimRule::NewerHere
            } else {
                ClaimRule::SendNewerRecord
            };
        }
        if self.missed_handover()
            && copy.shared_revision > claim.stamp.shared_revision
            && state.has_level(TOMBSTONE_HISTORY_LEVEL)
        {
            return ClaimRule::NewerHere;
        }

        let is_linked = links(
            state,
            state.last_valid_epoch(copy),
            &claim.stamp.epoch,
            &claim.proofs,
        );
        if !is_linked && !self.accepts_unlinked_epoch() {
            return ClaimRule::UnlinkedEpoch;
        }
        if !is_orphan && claim.stamp.epoch.region != *from && !self.claimed_epoch_has_ended() {
            return ClaimRule::PrimaryNotLost;
        }

        let may_withdraw = state.has_revoked_takeover(copy) && state.has_level(SPLIT_BRAIN_REPLICAS_LEVEL);
        if !claim.takes_role && (self.would_take_role() || may_withdraw) {
            return ClaimRule::ResponderWillClaim;
        }
        // Between two ineligible copies, the one with the newer record takes the role.
        let competes = self.would_take_role() || (!claim.takes_role && !self.is_behind());
        let defers = state.has_revoked_takeover(copy) && is_linked;
        if is_orphan && self.goes_first() && competes && !defers {
            return ClaimRule::ResponderGoesFirst;
        }

        ClaimRule::Yield
    }

    fn claimed_epoch_has_ended(&self) -> bool {
        self.state.ended_by(&self.claim.stamp.epoch).is_some()
    }

    /// Whether the claimant's record is newer than the one here.
    fn is_behind(&self) -> bool {
        self.copy.stamp() < self.claim.stamp && self.state.has_level(FORGOTTEN_ACTIONS_LEVEL)
    }

    /// Whether the role moved to a region that is now lost, and this copy never learned of that. Such a copy
    /// is not an orphan, so it never claims the role, but it knows no primary either.
    fn missed_handover(&self) -> bool {
        matches!(self.status, CopyStatus::Replica | CopyStatus::HandingOver)
            && self.is_behind()
            && self.claimed_epoch_has_ended()
    }

    /// Whether the claimant may become primary. An ineligible copy does so if no other copy is eligible.
    fn claimant_may_take_role(&self) -> bool {
        let may_be_last = self.status.is_orphan()
            && self.claimed_epoch_has_ended()
            && self.state.has_level(REFORM_COUNCIL_LEVEL);
        self.claim.takes_role || self.missed_handover() || may_be_last
    }

    /// Whether the claimant has proved that it has a copy. No proof can be checked where this region has no
    /// material. A claimant with an equal or newer record is then believed, since there is nothing to
    /// disclose.
    fn claimant_proves_copy(&self) -> bool {
        let Self {
            state,
            claim,
            copy,
            held,
            ..
        } = *self;
        let is_newer = || copy.stamp() <= claim.stamp || has_newer_record(state, copy, &claim.stamp);
        claim.possession.is_some() || (lacks_material(state, held) && is_newer())
    }

    /// Whether the claim lists a material that this copy lacks and would store.
    fn claimant_has_new_materials(&self) -> bool {
        let is_wanted = |id: &MaterialId| wants_lost_material(self.state, self.held, id);
        self.claim.materials.iter().any(is_wanted)
    }

    /// Whether this copy has a newer record than the claimant, or a material that the claimant lacks. A
    /// record from the losing side of a split brain does not count as newer.
    fn has_newer_changes(&self) -> bool {
        let Self {
            state,
            claim,
            copy,
            held,
            ..
        } = *self;
        let mut materials = state.materials_of(held.name, 0);
        (copy.stamp() > claim.stamp && !has_revoked_record(state, copy))
            || (accepts_lost_materials(state, held)
                && materials.any(|material| !claim.materials.contains(&material.material_id)))
    }

    /// Whether this copy intends to take the role itself.
    fn would_take_role(&self) -> bool {
        match self.state.claim_status(self.held) {
            ClaimStatus::NotStarted | ClaimStatus::Responding => {
                is_eligible(self.state, self.held) && !self.missed_handover()
            }
            ClaimStatus::Claiming => true,
            ClaimStatus::Querying => false,
        }
    }

    /// Whether this copy accepts a claim although no proofs lead to the claimant's epoch.
    fn accepts_unlinked_epoch(&self) -> bool {
        let Self {
            state, claim, copy, ..
        } = *self;
        // An epoch from a split brain proves nothing, but the claimant may be the only candidate left.
        let follows_split_brain =
            self.status.is_orphan() && state.is_break_glass() && state.has_level(REVOKED_TAKEOVER_LEVEL);
        let is_only_candidate =
            follows_split_brain && (state.has_revoked_takeover(copy) || !self.would_take_role());
        // The proofs for the handovers since the backup may no longer exist anywhere.
        let trusts_possession =
            copy.unconfirmed && claim.possession.is_some() && state.has_level(REFORM_COUNCIL_LEVEL);
        is_only_candidate || trusts_possession
    }

    /// Whether this region precedes the claimant in the failover order.
    fn goes_first(&self) -> bool {
        let newest = self.state.newest_loss();
        newest.is_some_and(|newest| precedes(newest, &self.region.name, self.from))
    }
}

impl State {
    /// Whether a tombstone here shows that the key was deleted everywhere: it was deleted here as the
    /// primary, or its primary sent a deletion notice. A restored copy with the record `held` must not revive
    /// such a key.
    pub(crate) fn was_destroyed(&self, key: &KeyName, held: &RecordStamp) -> bool {
        let Some((ended, own)) = self.tombstone(key).zip(self.region()) else {
            return false;
        };
        let was_primary = ended.stamp.epoch.region == own.name;
        if !self.has_level(DELETION_NOTICES_LEVEL) {
            return was_primary && self.has_level(REFORM_COUNCIL_LEVEL);
        }
        // The tombstone of a discarded restored copy also names this region as primary, although the key may
        // still exist elsewhere. Such a tombstone is written after the loss.
        let loss = self
            .ended_by(&ended.stamp.epoch)
            .and_then(|number| self.resolution(number));
        let had_role = was_primary && loss.is_none_or(|loss| ended.deleted_at < loss.motion.time);

        // A later epoch than that of the deletion belongs to a recovery, which a restore has made this region forget.
        let is_recovered = key.key_id.is_multi_region()
            && ended.stamp.epoch.incarnation != own.incarnation
            && held.epoch.counter > ended.stamp.epoch.counter
            && self.has_level(WIDER_RECOVERY_LEVEL);

        // A protected key's cause may be that of a discarded copy, which rests on one peer's word.
        let is_destroyed_object = key.key_id.is_multi_region() && !ended.deleted_by.is_empty();
        let is_of_all_copies = ended.incarnation == Incarnation::ALL || is_destroyed_object;
        (had_role && !is_recovered) || (is_of_all_copies && *held <= ended.stamp)
    }
}
