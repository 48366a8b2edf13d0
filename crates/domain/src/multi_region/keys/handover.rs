//! A planned move of the primary role: the epoch that the primary offers, and the target's decision.

use super::deletions::restart_waiting_period;
use super::follow::follow;
use super::incoming::{RecordView, refused};
use super::materials::{ShippedMaterials, add_materials, await_material, missing_material, reset_holders};
use super::replica_set::{leave_primary_role, unacknowledged_replicas};
use super::shared_change::shared_change;
use crate::fault_injection::{Fault, is_injected};
use crate::model::key::Key;
use crate::model::multi_region::{AcceptOutcome, MultiRegion, RecordStamp, Role};
use crate::model::protocol_text::DeclineReason;
use crate::model::rows::{Region, Row};
use crate::named_rules::named_rules;
use crate::rules::keys::count_authz_change;
use crate::vocabulary::{Epoch, Incarnation, KeyArn, MaterialId, RegionName, first_counter};
use crate::{Changes, KmsError, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl State {
    /// The epoch counter for a handover from `epoch`. It lies in the newest generation, so that an earlier
    /// resolution cannot end it if the target was once lost.
    pub fn next_counter(&self, epoch: &Epoch) -> u64 {
        let next = epoch.counter.saturating_add(1);
        if is_injected(Fault::MovesKeepTheirGeneration) {
            next
        } else {
            next.max(first_counter(self.generation()))
        }
    }

    /// The current epoch and the next one for a handover of `key` to `target`. The handover proof signs this
    /// pair.
    ///
    /// # Errors
    /// If the key is not multi-Region, or `target` is not paired.
    pub fn next_epoch(
        &self,
        key: &Key,
        arn: &KeyArn,
        target: &RegionName,
    ) -> Result<(Epoch, Epoch), KmsError> {
        let Some(copy) = &key.multi_region else {
            return Err(KmsError::UnsupportedOperation(format!(
                "{arn} is not a multi-region primary key."
            )));
        };
        let peer = self
            .peer(target)
            .ok_or_else(|| KmsError::RegionNotPaired(target.clone()))?;
        let to = Epoch {
            counter: self.next_counter(&copy.epoch),
            region: target.clone(),
            incarnation: peer.incarnation,
        };
        Ok((copy.epoch.clone(), to))
    }
}

named_rules! {
    /// How a replica responds to an accepted record that offers it the primary role.
    pub(crate) enum HandoverRule {
        /// The replica could take the role, but the offer lacks its proof or some materials. Refuse.
        Incomplete,
        /// A material that the record requires is neither here nor in the shipment. Store the materials that
        /// arrived, and refuse.
        MaterialMissing(MaterialId),
        /// The region is fenced or has a new incarnation, the epoch is already promised, or the replica is
        /// creating, disabled or pending deletion. Follow the record, promise never to take that epoch, and
        /// decline.
        Decline(DeclineReason),
        /// No other rule applies. Follow the record and become primary. If the record leaves the copy without
        /// imported material that it needs, decline as above instead.
        Accept,
    }
}

fn classify_handover(
    state: &State,
    region: &Region,
    view: &RecordView<'_>,
    shipped: &ShippedMaterials<'_>,
    held: &Key,
    epoch: &Epoch,
) -> HandoverRule {
    let decline = held
        .multi_region
        .as_deref()
        .and_then(|copy| reason_to_decline(region, held, copy, epoch));
    let signed = view
        .proofs
        .last()
        .is_some_and(|proof| proof.from == view.record.stamp.epoch && proof.to == *epoch);
    if decline.is_none() && !(signed && shipped.complete) {
        return HandoverRule::Incomplete;
    }
    if let Some(missing) = missing_material(state, view, shipped) {
        return HandoverRule::MaterialMissing(missing);
    }
    decline.map_or(HandoverRule::Accept, HandoverRule::Decline)
}

/// Takes the primary role that the record offers at `epoch`, or permanently declines that epoch.
///
/// In both cases the copy follows the record first. The receipt may be lost, and if this copy had promised
/// `epoch` without following the sender's current epoch, it would refuse the sender's retry. The shared
/// revision continues from the record's, so it never decreases.
pub(crate) fn respond_to_handover(
    state: &State,
    region: &Region,
    view: &RecordView<'_>,
    shipped: &ShippedMaterials<'_>,
    held: &Key,
    epoch: &Epoch,
    changes: &mut Changes,
) -> AcceptOutcome {
    let rule = classify_handover(state, region, view, shipped, held, epoch);
    rule.mark_reached();
    let decline = match rule {
        HandoverRule::Incomplete => return refused("the handover lacks its proof or some key material"),
        HandoverRule::MaterialMissing(missing) => {
            return await_material(state, changes, held, view, shipped, &missing);
        }
        HandoverRule::Decline(reason) => Some(reason),
        HandoverRule::Accept => None,
    };

    let mut key = held.clone();
    add_materials(state, changes, &mut key, shipped, view);
    // This copy may still consider itself primary, if the role returns before it learned that its own
    // handover succeeded.
    leave_primary_role(changes, &mut key, shipped.time);
    follow(state, changes, &mut key, view, shipped.complete);
    if let Some(multi_region) = &mut key.multi_region
        && !is_injected(Fault::PromisesAreForgotten)
    {
        multi_region.epoch_promised = multi_region.epoch_promised.max(epoch.counter);
    }

    // A successor's offer of a protected key includes all the imported material that it has.
    let needs_import = key.awaits_import() && key.owner().is_none();
    let decline = decline.or(needs_import.then_some(DeclineReason::PendingImport));
    if let Some(reason) = decline {
        count_authz_change(held, &mut key);
        if key != *held {
            changes.put(Row::Key(Arc::new(key)));
        }
        return AcceptOutcome::HandoverDeclined {
            epoch_counter: epoch.counter,
            reason: reason.as_str().to_owned(),
        };
    }

    become_primary(&mut key, view, region, epoch);
    restart_waiting_period(state, &mut key);
    count_authz_change(held, &mut key);

    reset_holders(state, changes, &key, &BTreeSet::from([view.from.clone()]));
    shared_change(state, changes, key);
    AcceptOutcome::Adopted {
        stamp: RecordStamp {
            epoch: epoch.clone(),
            shared_revision: view.record.stamp.shared_revision.saturating_add(1),
        },
    }
}

fn reason_to_decline(region: &Region, key: &Key, held: &MultiRegion, epoch: &Epoch) -> Option<DeclineReason> {
    if region.fenced {
        return Some(DeclineReason::Fenced);
    }
    if epoch.incarnation != region.incarnation {
        return Some(DeclineReason::EarlierIncarnation);
    }
    if epoch.counter <= held.epoch_promised {
        return Some(DeclineReason::EpochPromised);
    }
    if held.creating {
        return Some(DeclineReason::Creating);
    }
    // A protected key returns to its owner in any state.
    if key.owner().is_some() {
        return None;
    }
    if key.deletion.is_some() {
        return Some(DeclineReason::PendingDeletion);
    }
    if !key.enabled {
        return Some(DeclineReason::Disabled);
    }
    None
}

fn become_primary(key: &mut Key, view: &RecordView<'_>, region: &Region, epoch: &Epoch) {
    let Some(multi_region) = &mut key.multi_region else {
        return;
    };
    let mut incarnations: BTreeMap<&RegionName, Incarnation> = view
        .record
        .replicas
        .iter()
        .filter(|(name, _)| **name != region.name)
        .map(|(name, incarnation)| (name, *incarnation))
        .collect();
    incarnations.insert(view.from, view.record.primary_incarnation);
    multi_region.role = Role::Primary;
    multi_region.epoch = epoch.clone();
    multi_region.replicas = unacknowledged_replicas(incarnations, &multi_region.excluded());
    multi_region.proofs = view.proofs.to_vec();
    multi_region.lost_home = None;
}
