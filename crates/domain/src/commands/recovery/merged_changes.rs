//! Lists what the merge with a returning region did without asking, for `kmsctl disaster review`.
//!
//! A revocation that only the lost region had was not in force during its absence, and an access key that only it had
//! arrives inactive. Nobody would learn of either. This compares the rows after each message from such a region, so
//! that no rule for merging can omit it.

use crate::feature_level::MERGED_CHANGES_LEVEL;
use crate::limits::MERGED_CHANGES_MAX;
use crate::model::identity::{AccessKeyStatus, AccountStatus};
use crate::model::key::{Key, WrappedMaterial};
use crate::model::multi_region::{IdentityRecord, IdentityShipment, RecordId, SharedDisable};
use crate::model::recovery::{Loss, MergedChange, MergedKind};
use crate::model::rows::{Row, RowKey};
use crate::model::setting::{Setting, Settings};
use crate::multi_region::keys::disables::covers;
use crate::vocabulary::{RegionName, Timestamp, first_counter};
use crate::{Changes, Command, Proposal, State};
use std::sync::Arc;

/// The time within which a disable reaches a partner that is connected.
const ORDINARY_DELAY_MS: u64 = 10_000;

/// Runs after every command, and adds to the history of the region whose changes the command has merged.
pub(crate) fn record_merged_changes(state: &State, proposal: &Proposal, changes: &mut Changes) {
    if state.generation() == 0 || !state.has_level(MERGED_CHANGES_LEVEL) {
        return;
    }

    let mut found = Findings {
        state,
        now: proposal.time,
        changes: Vec::new(),
    };
    match &proposal.command {
        Command::AcceptIdentity(shipment) => found.compare_identity(shipment, changes),
        Command::AcceptShipment(shipment) => found.compare_keys(Some(&shipment.from), changes),
        Command::NoteReceipt(receipt) => found.compare_keys(Some(&receipt.from), changes),
        Command::AcceptParcel(parcel) if !parcel.import_terms.is_empty() => {
            found.compare_keys(Some(&parcel.from), changes)
        }
        Command::AcceptGrant(shipment) => found.compare_grants(&shipment.from, changes),
        Command::DisableLinkedKey(disable) if !disable.reported.is_empty() => {
            found.compare_keys(None, changes)
        }
        Command::DisableKmipCopy(_) => found.compare_keys(None, changes),
        _ => {}
    }

    for (region, change) in found.changes {
        let held = match changes.pending(&RowKey::Loss(region.clone())) {
            Some(Some(Row::Loss(loss))) => Some(loss),
            _ => state.loss(&region),
        };
        let Some(mut loss) = held.map(|loss| Loss::clone(loss)) else {
            continue;
        };

        loss.merged_count = loss.merged_count.saturating_add(1);
        if loss.merged.len() < MERGED_CHANGES_MAX {
            loss.merged.push(change);
        }
        changes.put(Row::Loss(Arc::new(loss)));
    }
}

/// The merged changes of one command, each with the region that had made it.
struct Findings<'a> {
    state: &'a State,
    now: Timestamp,
    changes: Vec<(RegionName, MergedChange)>,
}

/// What happened to one row, with the setting if the kind has one.
type Effects = Vec<(MergedKind, Option<Setting>)>;

impl Findings<'_> {
    fn add(&mut self, region: &RegionName, record: RecordId, since: Timestamp, effects: Effects) {
        for (kind, setting) in effects {
            let change = MergedChange {
                record,
                kind,
                setting,
                since,
                arrived: self.now.max(since),
            };
            self.changes.push((region.clone(), change));
        }
    }

    /// The time of the first resolution after `generation` that declared `region` lost.
    fn lost_at(&self, region: &RegionName, generation: u64) -> Option<Timestamp> {
        let resolutions = &self.state.loss(region)?.resolutions;
        let number = resolutions.iter().find(|number| **number > generation)?;
        Some(self.state.resolution(*number)?.motion.time)
    }

    fn compare_identity(&mut self, shipment: &IdentityShipment<WrappedMaterial>, changes: &Changes) {
        let (region, id) = (&shipment.from, shipment.record.id());
        if shipment.lost_home.as_ref() != Some(region) {
            return;
        }
        let Some(Some(after)) = changes.pending(&RowKey::from(id)) else {
            return;
        };

        let was_active = matches!(
            &shipment.record,
            IdentityRecord::AccessKey(record) if record.status == AccessKeyStatus::Active
        );
        let effects = match self.state.row(&RowKey::from(id)) {
            Some(before) => identity_effects(&before, after),
            None => Vec::from_iter(was_active.then_some((MergedKind::ArrivedInactive, None))),
        };

        // A new row has the generation of its home's previous loss.
        let generation = shipment.record.revision() / first_counter(1);
        if let Some(since) = self.lost_at(region, generation) {
            self.add(region, id.into(), since, effects);
        }
    }

    /// `sender` is `None` for a message that does not name one.
    fn compare_keys(&mut self, sender: Option<&RegionName>, changes: &Changes) {
        let state = self.state;
        for after in changes.keys() {
            let Some(before) = state.key(&after.name).filter(|key| state.has_role(key)) else {
                continue;
            };
            let lost_home = before
                .multi_region
                .as_ref()
                .and_then(|copy| copy.lost_home.as_ref());
            let absent = sender
                .or(lost_home)
                .and_then(|region| Some((region, self.absent_since(region, before)?)));

            let known = before.link().map_or(&[][..], |link| &link.disables);
            let mut disables = after.link().into_iter().flat_map(|link| &link.disables);
            let missed = disables.find(|disable| {
                !covers(known, std::slice::from_ref(*disable)) && self.was_missing(disable, before)
            });
            let disabled = missed.map(|disable| (&disable.region, disable.at)).or(absent);
            if let Some((region, since)) = disabled.filter(|_| before.enabled && !after.enabled) {
                self.add(
                    region,
                    after.name.into(),
                    since,
                    vec![(MergedKind::Disabled, None)],
                );
            }

            if let Some((region, since)) = absent {
                self.add(region, after.name.into(), since, key_effects(before, after));
            }
        }
    }

    fn compare_grants(&mut self, sender: &RegionName, changes: &Changes) {
        let state = self.state;
        for (row, after) in changes.rows() {
            if let (RowKey::Grant(name, id), None) = (row, after)
                && state.grant(name, id).is_some()
                && let Some(key) = state.key(name).filter(|key| state.has_role(key))
                && let Some(since) = self.absent_since(sender, key)
            {
                self.add(
                    sender,
                    (*name).into(),
                    since,
                    vec![(MergedKind::GrantRevoked, None)],
                );
            }
        }
    }

    /// Whether a new disable dates from its region's absence. It can arrive after that region has rejoined the key, and
    /// a region that was only cut off can have made it after the failover.
    fn was_missing(&self, disable: &SharedDisable, key: &Key) -> bool {
        let region = &disable.region;
        let mut copies = key.multi_region.iter();
        let has_failed_over = copies.any(|copy| copy.lost_home.as_ref() == Some(region));

        self.absent_since(region, key).is_some()
            || self.newest_loss_of(region).is_some_and(|at| disable.at <= at)
            || (has_failed_over && self.now.since_ms(disable.at) > ORDINARY_DELAY_MS)
    }

    fn newest_loss_of(&self, region: &RegionName) -> Option<Timestamp> {
        let number = self.state.loss(region)?.resolutions.last()?;
        Some(self.state.resolution(*number)?.motion.time)
    }

    /// When `region` was declared lost, if it has not rejoined this key since. Its later changes are ordinary ones.
    fn absent_since(&self, region: &RegionName, key: &Key) -> Option<Timestamp> {
        let copy = key.multi_region.as_deref()?;
        let acknowledged = copy
            .replicas
            .get(region)
            .and_then(|replica| replica.acknowledged.as_ref());
        let has_rejoined = acknowledged.is_some_and(|stamp| stamp.epoch == copy.epoch);

        // A readmission declares the region lost again, but its absence began with the failover of the key.
        if copy.lost_home.as_ref() == Some(region) && !has_rejoined {
            let takeover = copy.takeovers.last();
            let generation = takeover.map_or(0, |takeover| takeover.stamp.epoch.generation());
            return self.lost_at(region, generation);
        }
        self.newest_loss_of(region).filter(|_| self.state.is_lost(region))
    }
}

fn identity_effects(before: &Row, after: &Row) -> Effects {
    let kind = match (before, after) {
        (Row::Account(before), Row::Account(after)) if before.status != after.status => match after.status {
            AccountStatus::Active => None,
            AccountStatus::Disabled => Some(MergedKind::Disabled),
            AccountStatus::Deleted => Some(MergedKind::Deleted),
        },
        (Row::AccessKey(before), Row::AccessKey(after)) if before.status != after.status => {
            match after.status {
                AccessKeyStatus::Active => None,
                AccessKeyStatus::Inactive => Some(MergedKind::Disabled),
                AccessKeyStatus::Deleted => Some(MergedKind::Deleted),
            }
        }
        (Row::IamResource(before), Row::IamResource(after)) if before.deleted != after.deleted => {
            Some(MergedKind::Deleted)
        }
        (Row::IamResource(before), Row::IamResource(after)) => {
            return setting_effects(&before.settings(), &after.settings());
        }
        _ => None,
    };
    Vec::from_iter(kind.map(|kind| (kind, None)))
}

fn key_effects(before: &Key, after: &Key) -> Effects {
    let mut effects = setting_effects(&before.settings(), &after.settings());
    if !before.awaits_import() && after.awaits_import() {
        effects.push((MergedKind::MaterialDeleted, None));
    }
    effects
}

/// The settings that were removed or replaced. An added one gives access, or else becomes a dispute.
fn setting_effects(before: &Settings, after: &Settings) -> Effects {
    let changed = before.iter().filter_map(|(setting, value)| {
        let kind = match after.get(setting) {
            None => MergedKind::SettingRemoved,
            Some(new) if new != value => MergedKind::SettingChanged,
            Some(_) => return None,
        };
        Some((kind, Some(setting.clone())))
    });
    changed.collect()
}
