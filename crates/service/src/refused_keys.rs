//! Remembers the keys that callers still need, although they are pending deletion or have lost their imported
//! material. Each node keeps its own refusals in memory. They are not uses, so GetKeyLastUsage ignores them.

use crate::Service;
use kms_authz::Action;
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::vocabulary::Timestamp;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_raft::View;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The most keys that are remembered for each cause.
const KEYS_MAX: usize = 256;

/// How long a refusal for missing material is reported. One for a deletion is reported for the rest of the
/// waiting period, because the caller may be a job that runs once a month.
const MISSING_MATERIAL_REPORTED: Duration = Duration::from_secs(3_600);

/// Why a key has refused a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalCause {
    /// The key is pending deletion, or waits for the deletion of its replicas.
    Deletion,
    /// Imported material has expired, or is not in this region.
    MissingMaterial,
}

/// The newest call that a key has refused.
#[derive(Debug, Clone, Copy)]
pub struct Refusal {
    /// The key that the caller needed.
    pub key: KeyName,
    /// When the call was refused.
    pub at: Timestamp,
    /// The same moment on the monotonic clock, so that a step of the region's time does not end the report.
    recorded_at: Instant,
    /// The key's deletion date at that time, which distinguishes this deletion from a later one.
    deletion_date: Option<Timestamp>,
    /// The last log entry that the node had applied.
    log_index: Option<u64>,
}

impl Refusal {
    /// Whether the cause of the refusal remains.
    fn is_current(&self, cause: RefusalCause, view: &View, now: Timestamp) -> bool {
        if view.applied_index() < self.log_index {
            return true;
        }
        let Some(key) = view.state.key(&self.key) else {
            return false;
        };

        match (cause, key.deletion) {
            // A primary gets its date only when its last replica is gone.
            (RefusalCause::Deletion, Some(deletion)) => {
                self.deletion_date.is_none() || self.deletion_date == deletion.shown_date
            }
            (RefusalCause::MissingMaterial, None) => {
                let is_recent = self.recorded_at.elapsed() < MISSING_MATERIAL_REPORTED;
                // A partner needs the material of a protected key only while its owner is lost.
                let is_needed = !view.state.is_partner_copy(key)
                    || key.owner().is_some_and(|owner| view.state.is_lost(owner));
                is_recent && is_needed && (key.awaits_import() || has_expired(&view.state, key, now))
            }
            _ => false,
        }
    }
}

/// Whether the key has material that is past its expiry, but that no pulse has deleted yet.
fn has_expired(state: &State, key: &Key, now: Timestamp) -> bool {
    state
        .materials_of(key.name, 0)
        .filter_map(|material| material.imported.as_ref()?.expires)
        .any(|at| at <= now)
}

type Refusals = BTreeMap<RefusalCause, BTreeMap<KeyName, Refusal>>;

/// The keys that have refused calls on this node.
#[derive(Default)]
pub struct RefusedKeys(Mutex<Refusals>);

impl RefusedKeys {
    /// Returns the refusals whose cause remains, and forgets the others.
    pub fn current(&self, cause: RefusalCause, view: &View, now: Timestamp) -> Vec<Refusal> {
        let mut all = self.lock();
        let refusals = all.entry(cause).or_default();
        refusals.retain(|_, refusal| refusal.is_current(cause, view, now));
        refusals.values().copied().collect()
    }

    fn record(&self, cause: RefusalCause, name: KeyName, view: &View, now: Timestamp) {
        let Some(key) = view.state.key(&name) else {
            return;
        };
        // A key that awaits its first import has nothing to lose.
        if cause == RefusalCause::MissingMaterial && key.current_material.is_none() {
            return;
        }
        let refusal = Refusal {
            key: name,
            at: now,
            recorded_at: Instant::now(),
            deletion_date: key.deletion.and_then(|deletion| deletion.shown_date),
            log_index: view.applied_index(),
        };

        let mut all = self.lock();
        let refusals = all.entry(cause).or_default();
        refusals.insert(name, refusal);
        if refusals.len() > KEYS_MAX {
            refusals.retain(|_, refusal| refusal.is_current(cause, view, now));
        }
        if refusals.len() > KEYS_MAX {
            refusals.remove(&name);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Refusals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Service {
    /// Records `calls` that have failed with `error`, if that shows that a key is still needed. Only an
    /// authorized caller receives an error about a key's state, so nobody else can raise a warning.
    pub(crate) fn record_refusal(&self, action: Action, error: Option<&OperationError>, calls: usize) {
        let Some(OperationError::Kms(KmsError::InvalidState(arn, problem))) = error else {
            return;
        };
        if !matches!(action, Action::Kms(operation) if operation.uses_keys()) {
            return;
        }
        let cause = match problem {
            StateProblem::PendingDeletion | StateProblem::PendingReplicaDeletion => RefusalCause::Deletion,
            StateProblem::PendingImport => RefusalCause::MissingMaterial,
            _ => return,
        };

        if cause == RefusalCause::Deletion {
            metrics::counter!("kms_pending_deletion_calls_total").increment(calls as u64);
        }
        let name = KeyName {
            account: arn.account,
            key_id: arn.key_id,
        };
        self.refused_keys
            .record(cause, name, &self.node.view(), self.clock.now());
    }
}
