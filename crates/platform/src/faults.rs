//! Faults that tests inject into a node through the variable `CONCORD_FAULT_PLANTED`, to verify that the
//! checks detect them. Compiled only with the `faults` feature.
//!
//! Faults in the multi-Region protocol are in `kms_domain::fault_injection`.

use kms_raft::View;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

static FAULT: LazyLock<String> = LazyLock::new(|| std::env::var("CONCORD_FAULT_PLANTED").unwrap_or_default());

/// How long a stale view is reused.
const STALE_FOR: Duration = Duration::from_millis(100);

/// Returns whether the `skipped-sync` fault is active, which acknowledges writes without syncing them.
pub(crate) fn skips_syncs() -> bool {
    *FAULT == "skipped-sync"
}

/// Returns whether the `low-hsm-limits` fault is active, which lets tests reach the timeout of connecting a
/// key store and the limit of encryptions under one key.
pub fn lowers_hsm_limits() -> bool {
    *FAULT == "low-hsm-limits"
}

/// Returns whether the `unchecked-restart` fault is active, which hides what would prevent a node's next start.
pub(crate) fn hides_restart_problems() -> bool {
    *FAULT == "unchecked-restart"
}

/// Returns whether the `unshared-revocations` fault is active, with which a node neither fetches the certificate
/// revocations that it has missed, nor reports those that it has.
pub fn hides_revocations() -> bool {
    *FAULT == "unshared-revocations"
}

/// Returns whether the `skipped-rehearsal` fault is active, which proves a restore without reading the backup.
pub fn skips_rehearsals() -> bool {
    *FAULT == "skipped-rehearsal"
}

/// Returns the commit that the node must report instead of its own.
pub fn commit() -> Option<&'static str> {
    static COMMIT: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("CONCORD_FAULT_COMMIT").ok());
    COMMIT.as_deref()
}

/// Aborts the process if the fault `abort-hsm-key-STEP` names this step of creating an HSM key, such as
/// `Stored(1)`.
pub fn abort_key_creation_at(step: kms_hsm::CreateStep) {
    if FAULT.strip_prefix("abort-hsm-key-") == Some(&format!("{step:?}")) {
        std::process::abort();
    }
}

/// Returns `fresh`, or with the `stale-read` fault a view from up to `STALE_FOR` ago.
pub fn read(fresh: Arc<View>) -> Arc<View> {
    static CACHED: Mutex<Option<(Instant, Arc<View>)>> = Mutex::new(None);
    if *FAULT != "stale-read" {
        return fresh;
    }
    let mut cached = CACHED.lock().unwrap_or_else(PoisonError::into_inner);
    cached.take_if(|(since, _)| since.elapsed() > STALE_FOR);
    Arc::clone(&cached.get_or_insert((Instant::now(), fresh)).1)
}
