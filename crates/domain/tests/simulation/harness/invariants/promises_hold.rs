//! The [oracle](kms_oracle) judges each ordinary or protected key of a run, from its creation on.
//!
//! Messages are lost and delayed here, so a site is certain to know only of its own calls, and may know of any other.

use super::{AppliedEntry, Invariant};
use crate::released_levels::CANCELLATIONS_LEVEL;
use crate::simulation::harness::region::SimRegion;
use kms_domain::model::command::CreateKey;
use kms_domain::model::key::KeyName;
use kms_domain::model::lost_revocations::Revocation;
use kms_domain::vocabulary::{Incarnation, KeyOrigin, MaterialId};
use kms_domain::{Command, RowKey, State};
use kms_oracle::{Access, Oracle, Report, Told};
use std::collections::BTreeMap;

#[derive(Default, Clone)]
pub(crate) struct PromisesHold {
    keys: BTreeMap<KeyName, Oracle>,
    /// The incarnation that each region had when it was last seen.
    incarnations: Vec<Incarnation>,
}

impl PromisesHold {
    fn note_replaced_sites(&mut self, regions: &[SimRegion]) {
        let present = regions.iter().map(|region| region.region().incarnation);
        for (site, (before, now)) in self.incarnations.iter().zip(present.clone()).enumerate() {
            if *before != now {
                self.keys
                    .values_mut()
                    .for_each(|oracle| oracle.replace_site(site));
            }
        }
        self.incarnations = present.collect();
    }

    fn tell(&mut self, key: &KeyName, site: usize, calls: &[Told]) {
        for told in calls {
            self.keys.retain(|_, oracle| !oracle.is_full());
            if let Some(oracle) = self.keys.get_mut(key) {
                oracle.tell(site, *told);
                oracle.may_connect();
            }
        }
    }

    fn record_call(&mut self, command: &Command, site: usize, sites: usize) {
        let (disabled, cancelled) = (Told::Revoked(Access::Use), Told::Given(Access::Existence));
        let created = match command {
            Command::CreateKey(create) => Some(&**create),
            Command::CreateKeyFor(create) => Some(&create.key),
            _ => None,
        };
        let is_judged = |create: &&CreateKey| {
            create.multi_region.is_none() && matches!(create.origin, KeyOrigin::AwsKms | KeyOrigin::External)
        };
        if let Some(key) = created.filter(is_judged).map(|create| create.name) {
            self.keys.insert(key, Oracle::new(sites));
            self.tell(&key, site, &[cancelled, Told::Given(Access::Use)]);
        }

        match command {
            Command::DisableKey(key) => self.tell(key, site, &[disabled]),
            Command::EnableKey(key) => self.tell(key, site, &[Told::Given(Access::Use)]),
            Command::ScheduleKeyDeletion(deletion) => {
                self.tell(&deletion.key, site, &[disabled, Told::Revoked(Access::Existence)]);
            }
            Command::CancelKeyDeletion(key) => self.tell(key, site, &[cancelled]),
            // An import enables a key that was waiting for it, but not a disabled one.
            Command::ImportKeyMaterial(import) => {
                if let Some(oracle) = self.keys.get_mut(&import.key).filter(|oracle| !oracle.is_full()) {
                    oracle.may_have_told(site, Told::Given(Access::Use));
                }
            }
            // These bring state from a backup, of which the oracle knows nothing.
            Command::RecoverKey(_) | Command::SettleLostRevocation(_) => self.keys.clear(),
            _ => {}
        }
    }
}

impl Invariant for PromisesHold {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let site = entry
            .regions
            .iter()
            .position(|region| std::ptr::eq(region, entry.here))
            .unwrap();
        if matches!(entry.proposal.command, Command::Bootstrap(_)) || !entry.is_accepted {
            return Ok(());
        }
        if entry.here.region().feature_level < CANCELLATIONS_LEVEL {
            self.keys.clear();
            return Ok(());
        }

        self.note_replaced_sites(entry.regions);
        // A repeated request only gets its stored answer.
        if entry.proposal.request.is_none() || !entry.changes.is_empty() {
            self.record_call(&entry.proposal.command, site, entry.regions.len());
        }

        let state = &entry.here.state;
        let has_new_list = entry.changes.iter().any(|change| {
            matches!(
                change.key,
                RowKey::Key(_) | RowKey::Aside(_) | RowKey::LostRevocation(_)
            )
        });
        for (key, oracle) in self.keys.iter_mut().filter(|_| has_new_list) {
            if state.key(key).is_none() {
                oracle.lose_copy(
                    site,
                    entry.regions.iter().any(|other| other.state.key(key).is_some()),
                );
            }
            listed_calls(state, *key)
                .into_iter()
                .for_each(|told| oracle.list(site, told));
        }
        Ok(())
    }

    fn encrypted(&mut self, regions: &[SimRegion], here: usize, key: &KeyName, material: MaterialId) {
        self.note_replaced_sites(regions);
        self.tell(key, here, &[Told::Encrypted(material.0)]);
    }

    fn converged(&self, regions: &[SimRegion]) -> Result<(), String> {
        let mut present = self.clone();
        present.note_replaced_sites(regions);

        for (key, mut oracle) in present.keys {
            let reports = Vec::from_iter(
                regions
                    .iter()
                    .map(|region| report(&region.state, key))
                    .enumerate(),
            );
            oracle.wait();
            oracle
                .judge(&reports)
                .map_err(|violation| format!("{violation}: {key}\n{reports:?}\n{oracle:?}"))?;
        }
        Ok(())
    }
}

/// The convergence check has already shown that no site is fenced, and that the key has a primary.
fn report(state: &State, name: KeyName) -> Report {
    let key = state.key(&name).filter(|key| !key.was_destroyed());
    let given = key.map(|key| match (key.deletion, key.enabled) {
        (Some(_), _) => Vec::new(),
        (None, false) => vec![Access::Existence],
        (None, true) => vec![Access::Existence, Access::Use],
    });

    Report {
        given,
        accepts_changes: true,
        materials: state
            .materials_of(name, 0)
            .map(|material| material.material_id.0)
            .collect(),
        ..Report::default()
    }
}

/// The calls about a key that a site lists for its operators, because they are not in force.
pub(crate) fn listed_calls(state: &State, key: KeyName) -> Vec<Told> {
    let (disabled, deleted) = (Told::Revoked(Access::Use), Told::Revoked(Access::Existence));
    let changes = state.rolled_back_changes_of(&key);
    let settings = changes.map(|changes| state.rolled_back_settings(&changes));

    let mut listed = Vec::new();
    for name in settings.into_iter().flatten() {
        match name {
            "scheduled deletion" => listed.push(deleted),
            "enabled state" => listed.push(Told::Given(Access::Use)),
            _ => {}
        }
    }
    for row in state.outstanding_revocations(None) {
        match &row.revocation {
            Revocation::Key(name) if *name == key => listed.push(disabled),
            Revocation::Manual(text) if text.contains(&key.to_string()) => {
                let words = [
                    ("deleted after the backup", disabled),
                    ("deletion", deleted),
                    ("Destroy", disabled),
                    ("Destroy", deleted),
                    ("enabled state", Told::Given(Access::Use)),
                ];
                listed.extend(
                    words
                        .into_iter()
                        .filter_map(|(words, told)| text.contains(words).then_some(told)),
                );
            }
            _ => {}
        }
    }
    listed
}
