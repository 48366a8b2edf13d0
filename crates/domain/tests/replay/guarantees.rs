//! The tests on the committed logs.

use super::coverage::variant;
use super::format::{self, Log};
use super::player::{Replayed, level_of, replay};
use crate::injected_faults::{ALL_FAULTS, with_fault};
use crate::released_levels::{
    FIRST_LEVEL, LOSS_LEVEL, READMISSION_LEVEL, REVOKED_TAKEOVER_LEVEL, ROLLED_BACK_CHANGES_LEVEL,
};
use kms_domain::fault_injection::Fault;
use kms_domain::feature_level::{FEATURE_LEVEL, NEWEST_RELEASED_LEVEL};
use kms_domain::{Command, Row, State, every_command};
use std::collections::BTreeSet;
use std::io::ErrorKind;

const FAILOVER: &str = "a replica took over from a lost primary";
const FAILOVER_WITHOUT_MAJORITY: &str = "a region declared the others lost without a majority";
const RESTORE: &str = "the region was restored";
const FENCE_LIFTED: &str = "a restored region lifted its fence";

macro_rules! command_levels {
    ($(
        $(#[$doc:meta])* $level:literal $access:ident $name:ident($content:ty) $(in $message:ident)?
            $({ $($field:ident),+ })? by $module:ident::$handler:ident($($given:ident)?);
    )+) => {
        /// The name of every command, with the feature level that introduced it.
        const COMMANDS: &[(&str, u32)] = &[$((stringify!($name), $level)),+];
    };
}

every_command!(command_levels);

/// The logs of every level. Only an unreleased level may have none.
fn recorded_levels() -> impl Iterator<Item = (u32, Vec<Log>)> {
    (FIRST_LEVEL..=FEATURE_LEVEL).filter_map(|level| {
        let path = format::golden_path(level);
        match format::read(&path) {
            Ok(logs) => Some((level, logs)),
            Err(error) if error.kind() == ErrorKind::NotFound && level > NEWEST_RELEASED_LEVEL => None,
            Err(error) => panic!(
                "cannot read {}: {error}. Every released level needs recorded logs",
                path.display()
            ),
        }
    })
}

/// The events of an entry: its command if that succeeded, and the steps of a failover or a restore.
fn events_of(entry: &Replayed<'_>) -> Vec<String> {
    let mut events = Vec::new();
    if entry.applied.result.is_ok() {
        events.push(variant(&entry.proposal.command));
    }
    if entry.follows_restore && entry.before.check_fence().is_err() {
        events.push(RESTORE.to_owned());
    }
    for change in &entry.applied.changes {
        let event = match (&change.before, &change.after) {
            (Some(Row::Key(before)), Some(Row::Key(after))) if before.is_replica() && !after.is_replica() => {
                let epoch = before.multi_region.as_deref().map(|copy| &copy.epoch);
                let was_lost = epoch.is_some_and(|epoch| entry.before.ended_by(epoch).is_some());
                let is_planned_move = matches!(entry.proposal.command, Command::AcceptShipment(_));
                (was_lost && !is_planned_move).then_some(FAILOVER)
            }
            (None, Some(Row::Resolution(resolution))) => resolution
                .motion
                .is_break_glass()
                .then_some(FAILOVER_WITHOUT_MAJORITY),
            (Some(Row::Region(before)), Some(Row::Region(after))) => {
                (before.fenced && !after.fenced).then_some(FENCE_LIFTED)
            }
            _ => None,
        };
        events.extend(event.map(str::to_owned));
    }
    events
}

#[test]
fn recorded_logs_replay_to_the_recorded_hashes_and_results() {
    let mut failures = Vec::new();
    for (level, logs) in recorded_levels() {
        let diverged = logs.iter().enumerate().find_map(|(position, log)| {
            let divergence = replay(log, |_| {}).err()?;
            Some(format!(
                "level {level}, log {position} ({}) diverges at entry {}: {}",
                log.source, divergence.index, divergence.problem
            ))
        });
        failures.extend(diverged);
    }
    assert!(
        failures.is_empty(),
        "stored logs changed their meaning. Apply the changed rule from a new feature level only.\n{}",
        failures.join("\n")
    );
}

#[test]
fn logs_cover_commands_failovers_and_restores_of_their_level() {
    let recovery = [
        (FAILOVER, LOSS_LEVEL),
        (FAILOVER_WITHOUT_MAJORITY, REVOKED_TAKEOVER_LEVEL),
        (RESTORE, READMISSION_LEVEL),
        (FENCE_LIFTED, READMISSION_LEVEL),
    ];
    for (level, logs) in recorded_levels() {
        let mut seen: BTreeSet<String> = BTreeSet::new();
        for log in &logs {
            // The test above reports a divergence in detail.
            let replayed = replay(log, |entry| {
                if [0, level].contains(&level_of(entry.before)) {
                    seen.extend(events_of(entry));
                }
            });
            assert!(replayed.is_ok(), "a log of level {level} diverges");
        }
        let missing = recovery
            .iter()
            .filter(|(event, since)| *since <= level && !seen.contains(*event));
        let missing: Vec<_> = missing.collect();
        assert!(missing.is_empty(), "the logs of level {level} lack {missing:?}");
        if level == FIRST_LEVEL || level >= 10 {
            // The levels of releases, at which most stored logs were written.
            let commands = COMMANDS.iter().filter(|(_, since)| *since <= level);
            let missing: Vec<_> = commands.filter(|(name, _)| !seen.contains(*name)).collect();
            assert!(missing.is_empty(), "the logs of level {level} lack {missing:?}");
        }
    }
}

/// Whether a log of this level can exercise the rule that the fault leaves out.
fn changes_logs_of(fault: Fault, level: u32) -> bool {
    match fault {
        // The server evaluates this rule before it responds; applying an entry never does.
        Fault::ConfirmationIsSkipped => false,
        Fault::RotationsDoNotWait
        | Fault::OldIncarnationsCount
        | Fault::PromisesAreForgotten
        | Fault::TombstonesAreIgnored
        | Fault::OlderRecordsReplaceNewer => true,
        _ => level >= ROLLED_BACK_CHANGES_LEVEL,
    }
}

/// An injected fault changes a rule at all levels, as a careless refactoring would.
#[test]
fn replay_fails_when_a_rule_of_an_old_level_changes() {
    for level in [1, 5].into_iter().chain(10..=NEWEST_RELEASED_LEVEL) {
        let logs = format::read(&format::golden_path(level)).unwrap();
        for fault in ALL_FAULTS.iter().filter(|fault| changes_logs_of(**fault, level)) {
            let diverges = with_fault(*fault, || logs.iter().any(|log| replay(log, |_| {}).is_err()));
            assert!(diverges, "the logs of level {level} still replay with {fault:?}");
        }
    }
}

/// A rehearsal builds the state of a backup from the live one, including its indexes.
#[test]
fn state_built_from_another_equals_one_built_from_nothing() {
    let mut other = State::default();
    for log in format::read(&format::golden_path(NEWEST_RELEASED_LEVEL)).unwrap() {
        let mut states = Vec::new();
        assert!(replay(&log, |entry| states.push(entry.before.clone())).is_ok());
        for state in states.into_iter().rev().step_by(25) {
            assert!(other.with_only(state.rows()) == State::from_rows(state.rows()));
            other = state;
        }
    }
}

#[test]
fn replay_reports_the_first_entry_that_diverges() {
    let log = format::read(&format::golden_path(FIRST_LEVEL)).unwrap().remove(0);
    let middle = log.entries.len() / 2;
    let damages: [fn(&mut format::Entry); 3] = [
        |entry| entry.state_hash[0] ^= 1,
        |entry| entry.is_error ^= true,
        |entry| entry.proposal.clear(),
    ];
    for damage in damages {
        let mut damaged = log.clone();
        damaged.entries[middle..].iter_mut().for_each(damage);
        assert_eq!(replay(&damaged, |_| {}).unwrap_err().index, middle as u64 + 1);
    }
}
