//! The node's previous services, and the record of who still needs them.

use super::Parts;
use crate::{Call, Service};
use kms_crypto::symmetric::CiphertextHeader;
use kms_domain::model::adoption::{Adoption, Reader, RecordReaders};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{AccountId, Principal};
use kms_domain::{Command, State};
use kms_platform::previous_kms::PreviousKms;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// The accuracy of a recorded read. A caller causes at most one change to a key's row in this time.
const ACCURACY_MS: u64 = 60_000;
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

    async fn flush_periodically(self: Arc<Self>, parts: Parts) {
        while !self.clients.is_empty() {
            tokio::time::sleep(FLUSH_INTERVAL).await;
            let rows = Vec::from_iter(self.pending().values().cloned());
            for keys in rows.chunks(KEYS_PER_FLUSH_MAX) {
                if parts
                    .propose(Command::RecordReaders(RecordReaders { keys: keys.to_vec() }))
                    .await
                    .is_err()
                {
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

impl Service {
    /// Returns the previous KMS of an account in the region that the call is for.
    pub fn previous_kms(&self, call: &Call, account: AccountId) -> Option<&Arc<PreviousKms>> {
        let region = call.context.addressed_region.as_ref().unwrap_or(&self.region);
        let mut clients = self.key_stores.previous.clients.iter();
        clients.find(|client| client.account == account && client.region == *region)
    }

    /// Whether a ciphertext may come from a previous KMS. Some of AWS's begin like one of a multi-Region key, so a valid
    /// header does not decide that. This node's own view is enough, because the answer grants nothing.
    pub fn may_be_foreign(&self, call: &Call, ciphertext: &[u8]) -> bool {
        if self.key_stores.previous.clients.is_empty() && call.context.addressed_region.is_none() {
            return false;
        }
        CiphertextHeader::parse(ciphertext)
            .ok()
            .is_none_or(|CiphertextHeader { key_id, .. }| {
                let is_random_uuid = key_id.kind == KeyIdKind::Uuid
                    && uuid::Uuid::from_bytes(key_id.bytes).get_version_num() == 4;
                !is_random_uuid
                    && !self.node.view().state.knows_key_id(&KeyName {
                        account: call.account(),
                        key_id,
                    })
            })
    }

    /// Records that the caller has needed the previous KMS for a key.
    pub fn record_reader(&self, call: &Call, key: KeyName) {
        let principal = without_session(call.principal());
        let at = self.clock.now();
        let is_recent = |known: &Reader| known.principal == principal && at.since_ms(known.at) < ACCURACY_MS;
        if self
            .node
            .view()
            .state
            .adoption(&key)
            .is_some_and(|row| !row.readers.iter().any(is_recent))
        {
            self.key_stores
                .previous
                .pending()
                .entry(key)
                .or_insert_with(|| key.into())
                .record(Reader { principal, at });
        }
    }
}

/// Removes the name of a session, so that the many sessions of one role do not displace other callers.
fn without_session(principal: &Principal) -> Principal {
    let session = Some(principal.arn()).filter(|arn| arn.contains(":assumed-role/"));
    session
        .and_then(|arn| arn.rsplit_once('/')?.0.parse().ok())
        .unwrap_or_else(|| principal.clone())
}
