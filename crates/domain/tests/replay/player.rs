//! Applies a log as a node does, and compares each result and state hash with the recorded one.

use super::format::{Entry, Log};
use kms_domain::model::multi_region::{AcceptOutcome, IdentityOutcome};
use kms_domain::{Applied, KmsError, Proposal, Reply, Row, State};
use kms_encoding::{decode_error, decode_proposal, decode_reply, decode_row, encode_row, encode_row_key};
use kms_storage::StateHash;
use std::fmt::Debug;
use std::mem::discriminant;

/// A state with its hash, which is updated from the changed rows as in a node's state machine.
#[derive(Default)]
pub(super) struct HashedState {
    pub(super) state: State,
    pub(super) hash: StateHash,
}

impl HashedState {
    pub(super) fn new(state: State) -> Self {
        let hash = hash_of(&state);
        Self { state, hash }
    }

    pub(super) fn apply(&mut self, index: u64, proposal: &Proposal) -> Applied {
        let applied = self.state.apply(index, proposal);
        for change in &applied.changes {
            let before = change.before.as_ref().map(encode_row);
            let after = change.after.as_ref().map(encode_row);
            self.hash
                .apply(&encode_row_key(&change.key), before.as_deref(), after.as_deref());
        }
        applied
    }
}

fn hash_of(state: &State) -> StateHash {
    let mut hash = StateHash::default();
    for row in state.rows() {
        hash.apply(&encode_row_key(&row.key()), None, Some(&encode_row(&row)));
    }
    hash
}

/// One replayed entry that matched its recording.
pub(super) struct Replayed<'a> {
    pub(super) index: u64,
    /// Whether `before` is the snapshot of a restore.
    pub(super) follows_restore: bool,
    pub(super) before: &'a State,
    pub(super) proposal: &'a Proposal,
    pub(super) applied: &'a Applied,
}

/// The first entry whose replay differs from its recording.
#[derive(Debug)]
pub(super) struct Divergence {
    pub(super) index: u64,
    pub(super) problem: String,
}

/// Replays a log, and passes each entry to `observe`.
pub(super) fn replay(log: &Log, mut observe: impl FnMut(&Replayed<'_>)) -> Result<(), Divergence> {
    let mut node = HashedState::default();
    for (index, entry) in (1..).zip(&log.entries) {
        let diverged = |problem| Divergence { index, problem };
        let follows_restore = !entry.restored_rows.is_empty();
        if follows_restore {
            let rows: Result<Vec<Row>, _> = entry.restored_rows.iter().map(|row| decode_row(row)).collect();
            let rows = rows.map_err(|error| diverged(format!("cannot decode the snapshot: {error}")))?;
            node = HashedState::new(State::from_rows(rows));
        }
        let proposal = decode_proposal(&entry.proposal)
            .map_err(|error| diverged(format!("cannot decode the entry: {error}")))?;
        let before = node.state.clone();
        let applied = node.apply(index, &proposal);
        check_hash(&node, entry)
            .and_then(|()| check_result(&applied.result, entry))
            .map_err(|problem| diverged(describe(&problem, &before, &proposal, &applied)))?;
        observe(&Replayed {
            index,
            follows_restore,
            before: &before,
            proposal: &proposal,
            applied: &applied,
        });
    }
    Ok(())
}

fn check_hash(node: &HashedState, entry: &Entry) -> Result<(), String> {
    let (hash, recorded) = (node.hash.to_bytes(), &entry.state_hash);
    if recorded.is_empty() || !hash.starts_with(recorded) {
        let recorded: String = recorded.iter().map(|byte| format!("{byte:02x}")).collect();
        return Err(format!(
            "the state hash is {}, but {recorded} was recorded",
            node.hash
        ));
    }
    let is_checkpoint = recorded.len() == hash.len();
    if is_checkpoint && hash_of(&node.state) != node.hash {
        return Err("the hash of all rows differs from the incremental hash".to_owned());
    }
    Ok(())
}

/// Compares a reply without its reason, and an error by its kind, so that messages can be reworded. Text that
/// enters the state is covered by the hash.
fn check_result(result: &Result<Reply, KmsError>, entry: &Entry) -> Result<(), String> {
    let recorded = if entry.is_error {
        decode_error(&entry.result).map(Err)
    } else {
        decode_reply(&entry.result).map(Ok)
    };
    let recorded = recorded.map_err(|error| format!("cannot decode the recorded result: {error}"))?;
    let is_same = match (result, &recorded) {
        (Ok(reply), Ok(recorded)) => without_reason(reply) == without_reason(recorded),
        (Err(error), Err(recorded)) => discriminant(error) == discriminant(recorded),
        _ => false,
    };
    if !is_same {
        return Err(format!("the recorded result is {recorded:?}"));
    }
    Ok(())
}

fn without_reason(reply: &Reply) -> Reply {
    let mut reply = reply.clone();
    if let Reply::RecordAccepted(
        AcceptOutcome::Refused { reason } | AcceptOutcome::HandoverDeclined { reason, .. },
    )
    | Reply::IdentityAccepted(IdentityOutcome::Refused { reason }) = &mut reply
    {
        reason.clear();
    }
    reply
}

fn describe(problem: &str, before: &State, proposal: &Proposal, applied: &Applied) -> String {
    let shorten = |value: &dyn Debug| format!("{value:?}").chars().take(600).collect::<String>();
    let changed: Vec<_> = applied.changes.iter().map(|change| &change.key).collect();
    format!(
        "{problem}\n  feature level: {}\n  command: {}\n  result: {}\n  changed rows: {}",
        level_of(before),
        shorten(&proposal.command),
        shorten(&applied.result),
        shorten(&changed)
    )
}

/// The feature level of a state; 0 before the bootstrap.
pub(super) fn level_of(state: &State) -> u32 {
    state.region().map_or(0, |region| region.feature_level)
}
