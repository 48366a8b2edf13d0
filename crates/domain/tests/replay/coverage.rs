//! Estimates which rules a log exercises, so that a few logs can be selected from many.
//!
//! A *case* is a short description of what an entry did. Logs with the same cases are taken to cover the same
//! rules.

use super::format::Log;
use super::player::{Replayed, level_of, replay};
use crate::injected_faults::{ALL_FAULTS, with_fault};
use kms_domain::model::command::RaiseFeatureLevel;
use kms_domain::model::key::Key;
use kms_domain::model::rows::{Region, RowChange};
use kms_domain::{Command, Proposal, Row, State};
use std::collections::BTreeMap;
use std::fmt::{self, Debug, Write};
use std::sync::Arc;

/// Weight of a command that succeeds. It outweighs all other cases, because the logs must show every command.
const SUCCESS_WEIGHT: usize = 100_000;
/// Weight of a case in which the result depends on the feature level or on an injected fault.
const RULE_WEIGHT: usize = 200;
/// Weight of a command with one kind of result.
const RESULT_WEIGHT: usize = 30;
/// Weight of a combination of changed rows and fields.
const DETAIL_WEIGHT: usize = 1;
/// How often entries of one detailed case are applied again with other rules, which is slow.
const PROBES_PER_CASE_MAX: usize = 100;

/// A case in one log.
#[derive(Clone, Copy)]
pub(super) struct Case {
    pub(super) weight: usize,
    /// The index of the first entry that shows it.
    pub(super) first_index: u64,
}

/// Numbers the cases of all logs of one feature level.
#[derive(Default)]
pub(super) struct Coverage {
    ids: BTreeMap<String, usize>,
    probes: BTreeMap<usize, usize>,
}

impl Coverage {
    /// The cases of the entries that were applied at `level`, and of the upgrades to it, by id.
    pub(super) fn cases_of(&mut self, log: &Log, level: u32) -> BTreeMap<usize, Case> {
        let mut cases = BTreeMap::new();
        let replayed = replay(log, |entry| {
            let upgrade = Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
            if level_of(entry.before) == level || entry.proposal.command == upgrade {
                for (id, weight) in self.cases_of_entry(entry) {
                    let first_index = entry.index;
                    cases.entry(id).or_insert(Case { weight, first_index });
                }
            }
        });
        replayed
            .unwrap_or_else(|divergence| panic!("{} was saved by other code: {divergence:?}", log.source));
        cases
    }

    fn cases_of_entry(&mut self, entry: &Replayed<'_>) -> Vec<(usize, usize)> {
        let result = format!("{} {}", command_kind(&entry.proposal.command), result_kind(entry));
        let mut changes: Vec<String> = entry.applied.changes.iter().map(change_kind).collect();
        changes.sort();
        changes.dedup();
        let is_fenced = entry.before.check_fence().is_err();
        let detail = self.id(format!("{result} {changes:?} {is_fenced}"));
        let mut cases = vec![(detail, DETAIL_WEIGHT)];
        let probes = self.probes.entry(detail).or_default();
        if *probes < PROBES_PER_CASE_MAX {
            *probes += 1;
            for (rule, difference) in deciding_rules(entry) {
                cases.push((self.id(format!("{result} {rule} {difference}")), RULE_WEIGHT));
            }
        }
        cases.push((self.id(result), RESULT_WEIGHT));
        if entry.applied.result.is_ok() {
            cases.push((self.id(variant(&entry.proposal.command)), SUCCESS_WEIGHT));
        }
        cases
    }

    fn id(&mut self, case: String) -> usize {
        let next = self.ids.len();
        *self.ids.entry(case).or_insert(next)
    }
}

/// The neighbouring feature levels and the injected faults with which an entry has another effect, each with
/// the kinds of rows that differ.
fn deciding_rules(entry: &Replayed<'_>) -> Vec<(String, String)> {
    let difference = |mut state: State, proposal: &Proposal| {
        let other = state.apply(entry.index, proposal);
        // The region row contains the level.
        let only_in = |one: &[RowChange], other: &[RowChange]| {
            let rows = one
                .iter()
                .filter(|change| !matches!(change.after, Some(Row::Region(_))));
            let mut kinds: Vec<_> = rows
                .filter(|row| !other.contains(row))
                .map(|row| variant(&row.key))
                .collect();
            kinds.dedup();
            kinds
        };
        let own = &entry.applied.changes;
        let rows = [only_in(own, &other.changes), only_in(&other.changes, own)];
        (other.result != entry.applied.result || rows.iter().any(|kinds| !kinds.is_empty()))
            .then(|| format!("{rows:?}"))
    };
    let level = level_of(entry.before);
    let levels = [level - 1, level + 1].into_iter().filter_map(|other| {
        let difference = difference(at_level(entry.before, other), entry.proposal)?;
        Some((format!("level {other}"), difference))
    });
    let faults = ALL_FAULTS.iter().filter_map(|fault| {
        let difference = with_fault(*fault, || difference(entry.before.clone(), entry.proposal))?;
        Some((format!("{fault:?}"), difference))
    });
    levels.chain(faults).collect()
}

fn at_level(state: &State, feature_level: u32) -> State {
    State::from_rows(state.rows().map(|row| match row {
        Row::Region(region) => Row::Region(Arc::new(Region {
            feature_level,
            ..Region::clone(&region)
        })),
        other => other,
    }))
}

fn command_kind(command: &Command) -> String {
    let content = match command {
        Command::AcceptShipment(shipment) => variant(&shipment.body),
        Command::NoteReceipt(receipt) => variant(&receipt.outcome),
        Command::AcceptIdentity(shipment) => variant(&shipment.record),
        Command::NoteIdentityReceipt(receipt) => variant(&receipt.outcome),
        Command::ChangeKeyHierarchy(change) => variant(change),
        Command::ReportKeyStoreConnection(report) => variant(&report.event),
        _ => String::new(),
    };
    format!("{} {content}", variant(command))
}

/// The words of the result, without ids, numbers and region names.
fn result_kind(entry: &Replayed<'_>) -> String {
    let text = format!("{:?}", entry.applied.result);
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    let is_word = |word: &&str| word.len() > 2 && word.bytes().skip(1).all(|byte| byte.is_ascii_alphabetic());
    let is_id = |word: &&str| {
        word.bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
    };
    let words = words.filter(is_word).filter(|word| !is_id(word));
    words.collect::<Vec<_>>().join(" ")
}

fn change_kind(change: &RowChange) -> String {
    let how = match (&change.before, &change.after) {
        (Some(Row::Key(before)), Some(Row::Key(after))) => {
            format!("{:?}", [before, after].map(|key| key_kind(key)))
        }
        (Some(Row::KeyStore(before)), Some(Row::KeyStore(after))) => {
            let kinds = [before, after].map(|store| (store.backend.store_type(), store.state));
            format!("{kinds:?}")
        }
        (Some(Row::KeyHierarchy(before)), Some(Row::KeyHierarchy(after))) => {
            format!("{:?}", [before, after].map(|row| row.destruction.is_some()))
        }
        (before, after) => format!("{:?}", (before.is_some(), after.is_some())),
    };
    format!("{} {how}", variant(&change.key))
}

fn key_kind(key: &Key) -> impl Debug + use<> {
    let copy = key.multi_region.as_deref();
    let copy = copy.map(|copy| (copy.role, copy.unconfirmed, copy.failover.is_some()));
    (key.state(), key.rotation.pending.is_some(), copy)
}

/// The name of an enum value's variant.
pub(super) fn variant(value: &impl Debug) -> String {
    struct FirstWord(String);

    impl Write for FirstWord {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.push_str(text);
            // The name is written first, in one piece. The error stops the formatting of the fields.
            Err(fmt::Error)
        }
    }

    let mut name = FirstWord(String::new());
    let _ = write!(name, "{value:?}");
    name.0
}
