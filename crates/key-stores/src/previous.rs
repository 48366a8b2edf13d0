//! The node's previous services, and the record of who still needs them.

use super::Parts;
use kms_domain::model::adoption::{Adoption, Reader, RecordReaders};
use kms_domain::model::key::KeyName;
use kms_domain::{Command, State};
use kms_platform::previous_kms::PreviousKms;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// This many rows fit into a log entry, even with the longest principals.
const KEYS_PER_FLUSH_MAX: usize = 12;

/// The previous services in the node's configuration.
pub struct PreviousServices {
    /// One client for each account and region.
    pub clients: Vec<Arc<PreviousKms>>,
    /// The reads that are not in the log yet. There is at most one entry for each adopted key.
    pending: Mutex<BTreeMap<KeyName, Adoption>>,
}

impl PreviousServices {
    pub(super) fn start(clients: Vec<Arc<PreviousKms>>, parts: Parts) -> Arc<Self> {
        let services = Arc::new(Self {
            clients,
            pending: Mutex::default(),
        });
        for client in &services.clients {
            tokio::spawn(Arc::clone(client).probe_periodically());
        }
        tokio::spawn(Arc::clone(&services).flush_periodically(parts));
        services
    }

    /// Returns why old ciphertexts cannot be read, or adopted keys cannot be used.
    pub fn problem(&self, state: &State) -> Option<String> {
        let waiting = state.awaiting_adoption_count();
        let failure = self.clients.iter().find_map(|client| client.problem());
        failure.or_else(|| {
            (waiting > 0).then(|| {
                format!(
                    "{} cannot be used until you run `kmsctl migrate apply` with this region's plan",
                    kms_text::count(waiting, "replica")
                )
            })
        })
    }

    /// Queues a read of a key's old ciphertext for the next flush.
    pub fn record_reader(&self, key: KeyName, reader: Reader) {
        self.pending()
            .entry(key)
            .or_insert_with(|| key.into())
            .record(reader);
    }

    async fn flush_periodically(self: Arc<Self>, parts: Parts) {
        while !self.clients.is_empty() {
            tokio::time::sleep(FLUSH_INTERVAL).await;
            let rows = Vec::from_iter(self.pending().values().cloned());
            for keys in rows.chunks(KEYS_PER_FLUSH_MAX) {
                let command = Command::RecordReaders(RecordReaders { keys: keys.to_vec() });
                let proposed = parts.propose(command).await;
                if proposed.is_err() {
                    break;
                }
                let mut pending = self.pending();
                for row in keys {
                    if pending.get(&row.key) == Some(row) {
                        pending.remove(&row.key);
                    }
                }
            }
        }
    }

    fn pending(&self) -> MutexGuard<'_, BTreeMap<KeyName, Adoption>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
