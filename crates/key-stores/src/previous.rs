//! The node's previous services, and the record of who still needs them.

use super::Parts;
use kms_domain::model::adoption::{Adoption, ReadThrough, Reader, RecordReaders};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AccountId, KeyId, RegionName, Timestamp};
use kms_domain::{Command, State};
use kms_platform::previous_kms::PreviousKms;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// This many rows fit into a log entry, even with the longest principals.
const ROWS_PER_FLUSH_MAX: usize = 6;
/// The time between two searches for keys whose check is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Status reports a caller that needs the previous KMS for this long, which covers monthly jobs.
const RECENT_DAYS: u32 = 35;

/// The previous services in the node's configuration.
pub struct PreviousServices {
    /// One client for each account and region.
    pub clients: Vec<Arc<PreviousKms>>,
    pending: Mutex<Pending>,
    parts: Parts,
}

/// The callers that are not in the log yet. There is at most one entry for each adopted key, and for its account.
#[derive(Default)]
struct Pending {
    keys: BTreeMap<KeyName, Adoption>,
    accounts: BTreeMap<(RegionName, AccountId), ReadThrough>,
}

impl PreviousServices {
    pub(super) fn start(clients: Vec<Arc<PreviousKms>>, parts: Parts) -> Arc<Self> {
        let services = Arc::new(Self {
            clients,
            pending: Mutex::default(),
            parts,
        });
        for client in &services.clients {
            tokio::spawn(Arc::clone(client).probe_periodically());
            tokio::spawn(Arc::clone(&services).check_keys_periodically(Arc::clone(client)));
        }
        tokio::spawn(Arc::clone(&services).flush_periodically());
        services
    }

    /// Returns the previous KMS of an account in a region, if it is configured.
    pub fn client(&self, region: &RegionName, account: AccountId) -> Option<&Arc<PreviousKms>> {
        let mut clients = self.clients.iter();
        clients.find(|client| client.account == account && client.region == *region)
    }

    /// Returns why old ciphertexts cannot be read, or adopted keys cannot be used.
    pub fn problem(&self, state: &State) -> Option<String> {
        let waiting = state.awaiting_adoption_count();
        let failure = self.clients.iter().find_map(|client| client.problem());
        let failure = failure.or_else(|| self.unchecked_keys(state));
        failure.or_else(|| self.unmet_need(state)).or_else(|| {
            (waiting > 0).then(|| {
                format!(
                    "{} cannot be used until you run `kmsctl migrate apply` with this region's plan",
                    kms_text::count(waiting, "replica")
                )
            })
        })
    }

    /// Describes the keys for which neither a dry run nor a recent read has shown that reading through works.
    fn unchecked_keys(&self, state: &State) -> Option<String> {
        let now = self.parts.clock.now();
        self.clients.iter().find_map(|client| {
            let account = client.account;
            let mut keys = client.overdue_keys();
            keys.retain(|&key_id| {
                let row = state.adoption(&KeyName { account, key_id });
                row.is_some_and(|row| recent_caller(&row.readers, now).is_none())
            });

            let example = keys.first()?;
            Some(format!(
                "no dry run at the previous KMS of account {client} has confirmed {}, such as {example}; if that \
                 service lacks dry runs, decrypt one old value of each key",
                kms_text::count(keys.len(), "key")
            ))
        })
    }

    /// Describes a recent caller that a pause has stopped, or whose section was removed without a pause.
    fn unmet_need(&self, state: &State) -> Option<String> {
        let own_region = &state.region()?.name;
        let now = self.parts.clock.now();
        let stopped_since = |failures: &[Reader], paused_at: Timestamp| {
            let caller = recent_caller(failures, now).filter(|caller| caller.at >= paused_at)?;
            Some(format!(
                "{} has needed the previous KMS while reading through is paused",
                caller.principal
            ))
        };

        let of_account = state
            .read_throughs()
            .find_map(|row| stopped_since(&row.failures, row.paused_at?));
        if of_account.is_some() {
            return of_account;
        }

        let mut used = state
            .adoptions(None)
            .filter(|row| !row.readers.is_empty() || !row.failures.is_empty() || row.paused_at.is_some());
        used.find_map(|row| {
            let region = state.key(&row.key)?.owner().unwrap_or(own_region);
            let account = row.key.account;

            // An attempt that named no key may have been for this one.
            let unidentified = state.read_through(region, account).map(|row| row.failures.as_slice());
            let unidentified = unidentified.unwrap_or_default();
            if let Some(paused_at) = state.key_paused_at(region, &row.key) {
                return stopped_since(&row.failures, paused_at).or_else(|| stopped_since(unidentified, paused_at));
            }

            if self.client(region, account).is_some() {
                return None;
            }
            let caller = recent_caller(&row.readers, now)
                .or_else(|| recent_caller(&row.failures, now))
                .or_else(|| recent_caller(unidentified, now))?;
            Some(format!(
                "[[previous_kms]] is missing for account {account} in {region}, although {} has needed it in the \
                 last {RECENT_DAYS} days",
                caller.principal
            ))
        })
    }

    /// Queues a read of a key's old ciphertext for the next flush.
    pub fn record_reader(&self, key: KeyName, reader: Reader) {
        let mut pending = self.pending();
        let row = pending.keys.entry(key).or_insert_with(|| key.into());
        reader.record_in(&mut row.readers);
    }

    /// Queues a failed attempt to read a key's old ciphertext.
    pub fn record_failure(&self, key: KeyName, reader: Reader) {
        let mut pending = self.pending();
        let row = pending.keys.entry(key).or_insert_with(|| key.into());
        reader.record_in(&mut row.failures);
    }

    /// Queues a failed attempt to read a ciphertext whose key is unknown.
    pub fn record_unidentified_failure(&self, region: &RegionName, account: AccountId, reader: Reader) {
        let mut pending = self.pending();
        let row = pending
            .accounts
            .entry((region.clone(), account))
            .or_insert_with(|| ReadThrough::new(region.clone(), account));
        reader.record_in(&mut row.failures);
    }

    async fn check_keys_periodically(self: Arc<Self>, client: Arc<PreviousKms>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let keys = keys_to_check(&self.parts.raft.view().state, &client);
            client.check_keys(&keys).await;
        }
    }

    /// This also runs without a previous KMS, because the attempts that then fail are recorded too.
    async fn flush_periodically(self: Arc<Self>) {
        loop {
            tokio::time::sleep(FLUSH_INTERVAL).await;
            let commands = self.pending().commands();
            for command in commands {
                let proposed = self.parts.propose(Command::RecordReaders(command.clone())).await;
                if proposed.is_err() {
                    break;
                }
                self.pending().remove(&command);
            }
        }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pending {
    fn commands(&self) -> Vec<RecordReaders> {
        let keys = Vec::from_iter(self.keys.values().cloned());
        let of_keys = keys.chunks(ROWS_PER_FLUSH_MAX).map(|rows| RecordReaders {
            keys: rows.to_vec(),
            accounts: Vec::new(),
        });

        let accounts = Vec::from_iter(self.accounts.values().cloned());
        let of_accounts = accounts.chunks(ROWS_PER_FLUSH_MAX).map(|rows| RecordReaders {
            keys: Vec::new(),
            accounts: rows.to_vec(),
        });
        of_keys.chain(of_accounts).collect()
    }

    /// Removes the rows that have gained no caller since `logged` was built.
    fn remove(&mut self, logged: &RecordReaders) {
        for row in &logged.keys {
            if self.keys.get(&row.key) == Some(row) {
                self.keys.remove(&row.key);
            }
        }
        self.accounts.retain(|_, row| !logged.accounts.contains(row));
    }
}

/// Returns the latest of `callers`, unless it is too long ago.
fn recent_caller(callers: &[Reader], now: Timestamp) -> Option<&Reader> {
    callers
        .first()
        .filter(|caller| caller.at.plus_days(RECENT_DAYS) > now)
}

/// Returns the keys for which callers can read through. The others may be disabled or deleted in the previous KMS.
fn keys_to_check(state: &State, client: &PreviousKms) -> BTreeSet<KeyId> {
    let keys = state.keys_reading_through(&client.region, client.account);
    keys.filter(|(row, key)| {
        key.enabled && key.deletion.is_none() && state.key_paused_at(&client.region, &row.key).is_none()
    })
    .map(|(row, _)| row.key.key_id)
    .collect()
}
