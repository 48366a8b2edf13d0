//! Faults that tests plant into a node by the variable `CONCORD_FAULT_PLANTED`, to see that each would be found. Only builds with the
//! `faults` feature have this file. Those of the protocol between regions are in `kms_domain::planted`.

use kms_raft::View;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

static FAULT: LazyLock<String> = LazyLock::new(|| std::env::var("CONCORD_FAULT_PLANTED").unwrap_or_default());

/// How long a stale read is served.
const STALE_FOR: Duration = Duration::from_millis(100);

/// `skipped-sync`: what was written is called durable.
pub(crate) fn skips_syncs() -> bool {
    *FAULT == "skipped-sync"
}

/// `stale-read`: calls are decided on what was read a moment ago.
pub(crate) fn read(fresh: Arc<View>) -> Arc<View> {
    static CACHED: Mutex<Option<(Instant, Arc<View>)>> = Mutex::new(None);
    if *FAULT != "stale-read" {
        return fresh;
    }
    let mut cached = CACHED.lock().unwrap_or_else(PoisonError::into_inner);
    cached.take_if(|(since, _)| since.elapsed() > STALE_FOR);
    Arc::clone(&cached.get_or_insert((Instant::now(), fresh)).1)
}
