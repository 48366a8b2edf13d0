//! The indexes of orphans and of the outbox give the same answers as a scan of the rows.

use super::{AppliedEntry, Invariant};
use kms_domain::state::Backlog;

/// A region with at most this many keys is scanned after every entry. A larger one is scanned less often,
/// because the scans would otherwise take most of a large run's time.
const KEYS_PER_ENTRY: usize = 64;

#[derive(Clone, Default)]
pub(crate) struct IndexesMatchRows {
    entries_since_scan: usize,
}

impl Invariant for IndexesMatchRows {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let state = &entry.here.state;
        self.entries_since_scan += 1;
        if self.entries_since_scan * KEYS_PER_ENTRY < state.key_count() {
            return Ok(());
        }
        self.entries_since_scan = 0;

        let orphans = || {
            state
                .keys()
                .filter(|key| {
                    key.multi_region
                        .as_deref()
                        .is_some_and(|copy| state.is_orphan(copy))
                })
                .map(|key| key.name)
        };
        if !orphans().eq(state.orphans().map(|key| key.name)) || orphans().count() != state.orphan_count() {
            return Err(format!("{} lists the wrong orphans", entry.here.name));
        }

        for peer in state.peers() {
            let rows = || state.outbox_of(&peer.name, None);
            let retries = || rows().filter_map(|row| row.refusal.as_ref().map(|refusal| refusal.retry_after));
            let scanned = Backlog {
                records: rows().count() as u64,
                refused: retries().count() as u64,
                oldest: rows().map(|row| row.since).min(),
                next_retry: retries().min(),
            };
            if scanned != state.backlog(&peer.name) {
                return Err(format!(
                    "{} miscounts its outbox for {}",
                    entry.here.name, peer.name
                ));
            }
        }
        Ok(())
    }
}
