//! Responds to another region's claim.

use super::claim_rules::{ClaimRule, classify_claim};
use crate::fault_injection::{Fault, is_injected};
use crate::feature_level::{MANAGEMENT_LEVEL, ROLLED_BACK_CHANGES_LEVEL, SPLIT_BRAIN_REPLICAS_LEVEL};
use crate::limits::REPLICAS_PER_KEY_MAX;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{AcceptOutcome, MultiRegion, Replica, ReplicaPhase};
use crate::model::recovery::{Claim, FailoverProgress};
use crate::model::rows::{Region, Row};
use crate::multi_region::keys::incoming::{refused, refused_as_unlinked};
use crate::multi_region::keys::materials::{forget_earlier_holdings, forget_holdings, record_proven_holding};
use crate::multi_region::keys::protection::{believes_without_proof, convert_as_restored, may_have_copies};
use crate::multi_region::keys::replica_set::unacknowledged_replicas;
use crate::multi_region::keys::shared_change::shared_change;
use crate::multi_region::outbox::mark_dirty;
use crate::state::copies::current_failover;
use crate::vocabulary::{Incarnation, RegionName};
use crate::{Changes, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Claim {
    /// Refuses a claim that names another resolution than the newest one here that declared a region lost.
    pub(crate) fn check_resolution(&self, state: &State) -> Result<(), AcceptOutcome> {
        if self.resolution != state.generation() {
            return Err(wrong_resolution(state, self));
        }
        Ok(())
    }
}

fn wrong_resolution(state: &State, claim: &Claim) -> AcceptOutcome {
    refused(format!(
        "the newest failover here is resolution {}, but the claim is for resolution {}",
        state.generation(),
        claim.resolution
    ))
}

/// Responds to a claim from the region `from`, as its [`ClaimRule`] prescribes.
pub(crate) fn respond_to_claim(
    state: &State,
    region: &Region,
    from: &RegionName,
    name: &KeyName,
    claim: &Claim,
    changes: &mut Changes,
) -> AcceptOutcome {
    let rule = classify_claim(state, region, from, name, claim);
    rule.mark_reached();

    if matches!(rule, ClaimRule::NotMultiRegion)
        && let Some(key) = state.key(name).filter(|key| may_have_copies(state, key))
        && (claim.possession.is_some() || believes_without_proof(state, key, from))
    {
        convert_as_restored(state, region, key, Some(from), changes);
    }

    let own = &region.name;
    let yielded = |incarnation| AcceptOutcome::Yielded {
        resolution: state.generation(),
        incarnation,
        signature: Arc::from([]),
    };
    let held = state
        .key(name)
        .and_then(|key| Some((key, key.multi_region.as_deref()?)));

    match (rule, held) {
        (ClaimRule::WrongResolution, _) => wrong_resolution(state, claim),
        (ClaimRule::NotMember, _) => refused(format!("{from} is not a member of the council")),
        (ClaimRule::Fenced, _) => refused(format!("{own} is fenced and cannot respond to claims")),
        (ClaimRule::AlreadyTakenOver(stamp), _) => AcceptOutcome::Stale { stamp },
        (ClaimRule::NoCopy, _) => yielded(Incarnation::UNKNOWN),
        (ClaimRule::KeyDeleted | ClaimRule::RestoredNotWanted | ClaimRule::CopyNotProven, _) => {
            AcceptOutcome::Gone {
                incarnation: claim.incarnation,
            }
        }
        // The classifier returns the rules below this one only if a copy exists.
        (ClaimRule::NotMultiRegion, _) | (_, None) => refused("a single-Region key has the same id here"),
        (
            ClaimRule::RestoredNotPrimary
            | ClaimRule::RestoredClaimOutdated
            | ClaimRule::ReturnedNotPrimary
            | ClaimRule::ReturnedUnknown,
            Some((_, copy)),
        ) => AcceptOutcome::Stale { stamp: copy.stamp() },
        (ClaimRule::RestoredHasMaterials | ClaimRule::ReturnedHasMaterials, Some((_, copy))) => {
            AcceptOutcome::MaterialsWanted {
                incarnation: copy.incarnation,
            }
        }
        (ClaimRule::RestoredConfirmed, Some((held, copy))) => {
            if held.is_protected_import()
                && let Some(proof) = &claim.possession
            {
                record_proven_holding(state, changes, name, from, &proof.material_id);
            }
            mark_dirty(state, changes, from, (*name).into());
            AcceptOutcome::Stale { stamp: copy.stamp() }
        }
        (ClaimRule::RestoredReplacesReplica, Some((held, copy))) => {
            replace_replica(state, held, from, claim, changes);
            AcceptOutcome::Stale { stamp: copy.stamp() }
        }
        (ClaimRule::ReturnedRejoins, Some((held, copy))) => {
            rejoin_replica(state, held, copy, from, claim, changes);
            AcceptOutcome::Stale { stamp: copy.stamp() }
        }
        (ClaimRule::NoPrimaryYet | ClaimRule::ResponderWillClaim, _) => {
            refused("no region has taken the primary role yet")
        }
        (ClaimRule::NewerHere, _) => refused(format!("{own} has newer changes to the key")),
        (ClaimRule::SendNewerRecord, Some((held, _))) => {
            mark_dirty(state, changes, from, (*name).into());
            forget_earlier_holdings(state, changes, held, from, claim.incarnation);
            write_failover(state, held, changes, |failover| {
                failover.behind.insert(from.clone(), claim.incarnation);
            });
            refused(format!("{own} has newer changes to the key and is sending them"))
        }
        (ClaimRule::UnlinkedEpoch, Some((_, copy))) => refused_as_unlinked(&copy.epoch, &claim.stamp.epoch),
        (ClaimRule::PrimaryNotLost, _) => {
            let holder = &claim.stamp.epoch.region;
            refused(format!("{holder} holds the primary role and is not lost"))
        }
        (ClaimRule::ResponderGoesFirst, _) => refused(format!("{own} precedes {from} in the failover order")),
        (ClaimRule::Discarded, Some((held, _))) => {
            write_failover(state, held, changes, |failover| {
                failover.yielded_to.insert(from.clone());
            });
            yielded(Incarnation::UNKNOWN)
        }
        (ClaimRule::Yield, Some((held, copy))) => {
            if !is_injected(Fault::YieldsAreForgotten) {
                write_failover(state, held, changes, |failover| {
                    failover.yielded_to.insert(from.clone());
                });
            }
            yielded(copy.incarnation)
        }
    }
}

/// Records a returned claimant as a replica of the primary `held`, and queues the record for it. `copy` is the
/// multi-Region part of `held`, and `from` is the claimant.
fn rejoin_replica(
    state: &State,
    held: &Key,
    copy: &MultiRegion,
    from: &RegionName,
    claim: &Claim,
    changes: &mut Changes,
) {
    let mut key = held.clone();
    if let Some(updated) = &mut key.multi_region {
        let incarnations = replicas_to_record(state, updated, from, claim);
        let new = incarnations
            .iter()
            .map(|(name, incarnation)| (name, *incarnation));
        let excluded = BTreeSet::new();
        for (region, replica) in unacknowledged_replicas(new, &excluded) {
            if updated.replicas.len() < REPLICAS_PER_KEY_MAX || updated.replicas.contains_key(&region) {
                updated.replicas.insert(region, replica);
            }
        }

        let has_rejoined = updated
            .replicas
            .get(from)
            .is_some_and(|replica| replica.incarnation == claim.incarnation);
        if has_rejoined {
            withdraw_release(state, held, updated, from);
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
}

/// The replicas that a returned claimant reveals to the primary `copy`. Its own copy can be one of them.
fn replicas_to_record(
    state: &State,
    copy: &MultiRegion,
    from: &RegionName,
    claim: &Claim,
) -> BTreeMap<RegionName, Incarnation> {
    // Adopt the replicas that the lost primary had requested without the survivors' knowledge.
    let epoch = &claim.stamp.epoch;
    let was_primary = epoch.region == *from && state.ended_by(epoch).is_some();
    let mut incarnations = BTreeMap::new();
    if was_primary {
        // Skip restored regions: they cannot know whether that replica was deleted since, and they send
        // their own claims for the copies that they have.
        for (region, incarnation) in &claim.replicas {
            if !state.may_be_restored_since(region, epoch) {
                incarnations.insert(region.clone(), *incarnation);
            }
        }
    }
    incarnations.insert(from.clone(), claim.incarnation);

    incarnations.retain(|region, _| {
        let held = copy.replicas.get(region);
        // A new replica was requested in the claimant's region without knowledge of the copy that is
        // already there. If the other side of a split brain requested it, the record here has no phase
        // that shows this.
        let is_uncreated = |replica: &Replica| {
            let is_creating =
                replica.phase == ReplicaPhase::Creating && state.has_level(ROLLED_BACK_CHANGES_LEVEL);
            let is_contradicted = replica.incarnation != claim.incarnation
                && replica.acknowledged.is_none()
                && state.is_break_glass()
                && state.has_level(SPLIT_BRAIN_REPLICAS_LEVEL);
            region == from && (is_creating || is_contradicted)
        };
        let is_new =
            held.is_none_or(|replica| replica.incarnation == Incarnation::UNKNOWN || is_uncreated(replica));
        is_new && state.peer(region).is_some()
    });
    incarnations
}

/// Records a restored copy as the replica in its region, in place of a later one that was lost.
fn replace_replica(state: &State, held: &Key, from: &RegionName, claim: &Claim, changes: &mut Changes) {
    let mut key = held.clone();
    if let Some(copy) = &mut key.multi_region {
        let excluded = copy.excluded();
        copy.replicas
            .extend(unacknowledged_replicas([(from, claim.incarnation)], &excluded));
        withdraw_release(state, held, copy, from);
    }
    forget_holdings(state, changes, held, from);
    shared_change(state, changes, key);
}

/// Withdraws the release of a protected key's copy that has become a replica again. An orphan may refuse the notice, which
/// would hold up its record. The copy is released again afterwards.
fn withdraw_release(state: &State, held: &Key, updated: &mut MultiRegion, from: &RegionName) {
    if held.owner().is_some() && state.has_level(MANAGEMENT_LEVEL) {
        updated.abandoned.remove(from);
    }
}

fn write_failover(
    state: &State,
    held: &Key,
    changes: &mut Changes,
    change: impl FnOnce(&mut FailoverProgress),
) {
    let mut key = held.clone();
    let begun = current_failover(state, held).cloned();
    let mut failover = begun.unwrap_or_else(|| FailoverProgress::begin(state, held.multi_region.as_deref()));
    change(&mut failover);
    if let Some(copy) = &mut key.multi_region {
        copy.failover = Some(Box::new(failover));
    }
    changes.put(Row::Key(Arc::new(key)));
}
