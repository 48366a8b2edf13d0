//! The results of the backup store checks. Status calls read them instead of the store, which may hang.

use metrics::gauge;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A kind of problem with the backup store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The store is not the one that the region has adopted.
    UnknownStore,
    /// The store belongs to another incarnation.
    OtherOwner,
    /// The store belongs to an incarnation that was restored from this one.
    Replaced,
    /// The store has entries of this incarnation that the region's log lacks.
    RolledBack,
    /// The region's own store also has a history that is not settled.
    OtherHistory,
    /// No other node finds the leader's files, and at least one has looked.
    NotShared,
    /// Some nodes do not find the leader's files.
    UnseenByNodes,
    /// The only node's folder is in the file system of its data.
    OnDataDisk,
    /// The bucket refuses multipart uploads, which a backup of over 5 MiB needs.
    NoLargeUploads,
    /// A file that a restore needs is missing, unreadable or altered.
    Damaged,
    /// The last rehearsal failed.
    RehearsalFailed,
}

const NAMES: [(Cause, &str); 11] = [
    (Cause::UnknownStore, "unknown_store"),
    (Cause::OtherOwner, "other_owner"),
    (Cause::Replaced, "replaced"),
    (Cause::RolledBack, "rolled_back"),
    (Cause::OtherHistory, "other_history"),
    (Cause::NotShared, "not_shared"),
    (Cause::UnseenByNodes, "unseen_by_nodes"),
    (Cause::OnDataDisk, "on_data_disk"),
    (Cause::NoLargeUploads, "no_large_uploads"),
    (Cause::Damaged, "damaged"),
    (Cause::RehearsalFailed, "rehearsal_failed"),
];

#[derive(Default)]
pub(super) struct Findings(Mutex<BTreeMap<Cause, String>>);

impl Findings {
    /// Records the result of a check: a description of the problem, or `None` if the check passed.
    pub(super) fn set(&self, cause: Cause, problem: Option<String>) {
        let mut findings = lock(&self.0);
        match problem {
            Some(problem) => {
                if !findings.contains_key(&cause) {
                    tracing::warn!(%problem, "a check of the backup store failed");
                }
                findings.insert(cause, problem);
            }
            None => drop(findings.remove(&cause)),
        }
    }

    /// Records a problem that keeps the other checks from running, and forgets their results.
    pub(super) fn set_only(&self, cause: Cause, problem: String) {
        self.set(cause, Some(problem));
        lock(&self.0).retain(|other, _| *other == cause);
    }

    pub(super) fn has(&self, cause: Cause) -> bool {
        lock(&self.0).contains_key(&cause)
    }

    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }

    pub(super) fn report(&self) -> BTreeMap<String, String> {
        let findings = lock(&self.0);
        NAMES
            .iter()
            .filter_map(|(cause, name)| Some(((*name).to_owned(), findings.get(cause)?.clone())))
            .collect()
    }

    pub(super) fn update_metric(&self) {
        for (cause, name) in NAMES {
            gauge!("kms_backup_check_failing", "cause" => name).set(u8::from(self.has(cause)));
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
