//! Tracks whether the node's background tasks can use their object stores, for `kmsctl status` and the metric.

use kms_proto::admin::v1::ObjectStoreFailure;
use metrics::gauge;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The use of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Scheduled backups.
    Backup,
    /// The segments of the log, beside the backups.
    LogArchive,
    /// The leader's checks of the backups and segments.
    BackupCheck,
    /// The archive of the audit trails.
    AuditArchive,
}

impl Purpose {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::LogArchive => "log_archive",
            Self::BackupCheck => "backup_check",
            Self::AuditArchive => "audit_archive",
        }
    }
}

struct Failure {
    since: Instant,
    newest_error: String,
}

/// The tasks whose last round of work with their store failed. Status calls read this instead of the store,
/// which may hang.
#[derive(Clone, Default)]
pub struct StoreHealth(Arc<Mutex<BTreeMap<Purpose, Failure>>>);

impl StoreHealth {
    /// Records a round of work that succeeded.
    pub fn succeeded(&self, purpose: Purpose) {
        gauge!("kms_object_store_failing", "purpose" => purpose.as_str()).set(0);
        if let Some(failure) = self.lock().remove(&purpose) {
            let purpose = purpose.as_str();
            let failed_for_s = failure.since.elapsed().as_secs();
            tracing::info!(purpose, failed_for_s, "the object store works again");
        }
    }

    /// Records a round of work that failed. Only the first of a series is logged.
    pub fn failed(&self, purpose: Purpose, error: &dyn Display) {
        gauge!("kms_object_store_failing", "purpose" => purpose.as_str()).set(1);
        let mut failures = self.lock();
        let failure = failures.entry(purpose).or_insert_with(|| {
            tracing::warn!(purpose = purpose.as_str(), %error, "cannot use the object store; retrying");
            Failure {
                since: Instant::now(),
                newest_error: String::new(),
            }
        });
        failure.newest_error = error.to_string();
    }

    /// Returns the current failures.
    pub fn report(&self) -> Vec<ObjectStoreFailure> {
        let failures = self.lock();
        let reports = failures.iter().map(|(purpose, failure)| ObjectStoreFailure {
            purpose: purpose.as_str().to_owned(),
            failing_s: failure.since.elapsed().as_secs(),
            error: failure.newest_error.clone(),
        });
        reports.collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Purpose, Failure>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
