//! Saves the logs of simulation runs, and selects those of them that are committed.

use super::coverage::{Case, Coverage};
use super::format::{self, Entry, Log};
use super::player::{HashedState, level_of};
use crate::settings::{log_directory, newest_level};
use kms_domain::{Proposal, State};
use kms_encoding::{encode_error, encode_proposal, encode_reply, encode_row};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

/// Entries from one checkpoint, which stores the whole state hash, to the next. The last entry is one, too.
const CHECKPOINT_EVERY: u64 = 64;
/// Bytes of the state hash that the other entries store: enough to find the first entry that diverges.
const HASH_PREFIX_BYTES: usize = 3;
/// Longer logs repeat a few commands for many keys, and are not saved.
const ENTRIES_MAX: usize = 3_000;
/// Entries in the file of one level.
const ENTRIES_PER_LEVEL_MAX: u64 = 10_000;

/// Saves a region's log as a candidate, if the region reached the newest level. `restores` has the state
/// after each restore, under the number of entries before it.
pub(crate) fn save_candidate(
    directory: &Path,
    source: String,
    proposals: &[Proposal],
    restores: &BTreeMap<usize, State>,
) {
    if proposals.len() > ENTRIES_MAX {
        return;
    }
    let (log, end) = record(source, proposals, restores);
    if level_of(&end.state) != newest_level() {
        return;
    }
    let path = directory.join(format!("{}.lz4", end.hash));
    match format::create(&path, &format::encode(vec![log])) {
        // Another run ended in the same state.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        result => result.unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display())),
    }
}

fn record(source: String, proposals: &[Proposal], restores: &BTreeMap<usize, State>) -> (Log, HashedState) {
    let mut node = HashedState::default();
    let mut entries = Vec::new();
    for (index, proposal) in (1..).zip(proposals) {
        let mut restored_rows = Vec::new();
        if let Some(state) = restores.get(&entries.len()) {
            restored_rows = state.rows().map(|row| encode_row(&row)).collect();
            node = HashedState::new(state.clone());
        }
        let result = node.apply(index, proposal).result;
        entries.push(Entry {
            restored_rows,
            proposal: encode_proposal(proposal),
            is_error: result.is_err(),
            result: result.as_ref().map_or_else(encode_error, encode_reply),
            state_hash: node.hash.to_bytes().to_vec(),
        });
    }
    (Log { source, entries }, node)
}

/// Cuts a log after `length` entries, and shortens the hashes between checkpoints.
fn compact(mut log: Log, length: u64) -> Log {
    log.entries.truncate(length as usize);
    for (index, entry) in (1..length).zip(&mut log.entries) {
        if index % CHECKPOINT_EVERY != 0 {
            entry.state_hash.truncate(HASH_PREFIX_BYTES);
        }
    }
    log
}

/// Selects logs greedily, by the weight of new cases per entry. Returns the length to keep of each, by
/// position.
fn select(candidates: &[BTreeMap<usize, Case>]) -> BTreeMap<usize, u64> {
    let mut covered: BTreeSet<usize> = BTreeSet::new();
    let mut lengths: BTreeMap<usize, u64> = BTreeMap::new();
    loop {
        let entries_left = ENTRIES_PER_LEVEL_MAX - lengths.values().sum::<u64>();
        let mut best: Option<(f64, usize, u64)> = None;
        for (position, cases) in candidates.iter().enumerate() {
            let kept = lengths.get(&position).copied().unwrap_or(0);
            let mut new: Vec<&Case> = cases
                .iter()
                .filter(|(id, _)| !covered.contains(*id))
                .map(|(_, case)| case)
                .collect();
            new.sort_by_key(|case| case.first_index);
            let mut weight = 0;
            for case in new
                .iter()
                .take_while(|case| case.first_index - kept <= entries_left)
            {
                weight += case.weight;
                let gain = weight as f64 / (case.first_index - kept) as f64;
                if best.is_none_or(|(best, ..)| gain > best) {
                    best = Some((gain, position, case.first_index));
                }
            }
        }
        let Some((_, position, length)) = best else {
            return lengths;
        };
        lengths.insert(position, length);
        let cases = candidates[position].iter();
        covered.extend(
            cases
                .filter(|(_, case)| case.first_index <= length)
                .map(|(id, _)| *id),
        );
    }
}

#[test]
#[ignore = "writes the logs of a new feature level; see the documentation of the replay module"]
fn record_newest_level() {
    let level = newest_level();
    let target = format::golden_path(level);
    assert!(
        !target.exists(),
        "{} exists and is not overwritten: the recorded logs of a released level must never change",
        target.display()
    );
    let directory =
        log_directory().expect("set CONCORD_SIM_LOGS to the directory that the simulation wrote to");
    let mut paths = format::files_in(directory).unwrap();
    assert!(
        !paths.is_empty(),
        "{} is empty: run the simulation first",
        directory.display()
    );
    let read = |path: &Path| format::read(path).unwrap().remove(0);
    // Only the first entries of each kind are probed for the rules that decide them. The scripted scenarios of
    // rare rules have short logs, so those go first.
    paths.sort_by_cached_key(|path| read(path).entries.len());
    let mut coverage = Coverage::default();
    let candidates: Vec<_> = paths
        .iter()
        .map(|path| coverage.cases_of(&read(path), level))
        .collect();
    let selected = select(&candidates).into_iter();
    let logs: Vec<Log> = selected
        .map(|(position, length)| compact(read(&paths[position]), length))
        .collect();
    eprintln!("level {level}: selected {} of {} logs", logs.len(), paths.len());
    format::create(&target, &format::encode(logs)).unwrap();
}
