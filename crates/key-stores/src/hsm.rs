//! HSM key stores: the configured clusters, and this node's session with each connected one.

mod connect;
mod counts;
mod inspect;
mod keys;
mod session;

pub use keys::HsmKey;

use super::{PROPOSAL_TIMEOUT, Parts};
use counts::EncryptionCounts;
use kms_domain::model::key_store::KeyStore;
use kms_domain::vocabulary::{AccountId, ConnectionState, KeyStoreException, KeyStoreId};
use kms_domain::{KmsError, State};
use kms_hsm::{ClusterConfig, WorkerCommand};
use kms_platform::config::{Config, Mode};
use kms_platform::errors::OperationError;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use session::Session;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use zeroize::Zeroizing;

/// How often the rows are compared with the sessions.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time for recording the encryption counts at shutdown. It is short so that a lost quorum does not delay
/// the exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// An `[[hsm_clusters]]` entry, with the contents of its `trust_anchor` file.
struct ConfiguredCluster {
    config: ClusterConfig,
    trust_anchor: Vec<CertificateDer<'static>>,
}

/// All HSM key stores of this node.
pub struct HsmStores {
    parts: Parts,
    clusters: Vec<ConfiguredCluster>,
    worker: WorkerCommand,
    sessions: Mutex<BTreeMap<KeyStoreId, Arc<Session>>>,
    counts: EncryptionCounts,
}

impl HsmStores {
    pub(super) fn new(config: &Config, parts: Parts) -> Result<Self, String> {
        let clusters = config.hsm_clusters.iter().map(|cluster| {
            Ok(ConfiguredCluster {
                trust_anchor: kms_platform::config::read_trust_anchor(cluster)?,
                config: cluster.clone(),
            })
        });
        Ok(Self {
            parts,
            clusters: clusters.collect::<Result<_, String>>()?,
            worker: WorkerCommand::own_program(config.mode == Mode::Development),
            sessions: Mutex::default(),
            counts: EncryptionCounts::default(),
        })
    }

    /// Checks that `account` may attach the cluster, and knows its trust anchor. No HSM is contacted.
    pub fn check_cluster(
        &self,
        account: AccountId,
        cluster_id: &str,
        trust_anchor: &str,
    ) -> Result<(), OperationError> {
        let id = cluster_id.escape_debug();
        // The error does not reveal whether the cluster exists for another account.
        let cluster = self.cluster(account, cluster_id).ok_or_else(|| {
            let text = format!(
                "HSM cluster '{id}' is not configured for account {account}. An operator must add it to \
                 [[hsm_clusters]] on every node."
            );
            KmsError::KeyStore(KeyStoreException::ClusterNotFound, text)
        })?;
        let presented = kms_text::normalize_pem(trust_anchor.as_bytes()).ok();
        let presented = presented.and_then(|pem| {
            let certificates = CertificateDer::pem_slice_iter(pem.as_bytes());
            certificates.collect::<Result<Vec<_>, _>>().ok()
        });
        if presented.as_ref() != Some(&cluster.trust_anchor) {
            let text = format!("The certificate is not the trust anchor of HSM cluster '{id}'.");
            return Err(KmsError::KeyStore(KeyStoreException::IncorrectTrustAnchor, text).into());
        }
        Ok(())
    }

    fn cluster(&self, account: AccountId, id: &str) -> Option<&ConfiguredCluster> {
        let cluster = self.clusters.iter().find(|cluster| cluster.config.id == id)?;
        cluster
            .config
            .accounts
            .contains(&account.to_string())
            .then_some(cluster)
    }

    /// Returns the configuration of the store's cluster, or a message for the operator.
    fn config_of(&self, store: &KeyStore) -> Result<&ClusterConfig, String> {
        let id = store.hsm().map_or("", |hsm| &hsm.cluster_id);
        let cluster = self.cluster(store.account, id).ok_or_else(|| {
            format!(
                "the configuration of node {} has no [[hsm_clusters]] entry {id} for account {}",
                self.parts.raft.node_id(),
                store.account
            )
        })?;
        Ok(&cluster.config)
    }

    fn password(&self, state: &State, store: &KeyStore) -> Result<Zeroizing<String>, String> {
        let secret = self.parts.keyring.unwrap_key_store_secret(state, store);
        let secret = secret.map_err(|error| format!("cannot unwrap the password: {error}"))?;
        let text = std::str::from_utf8(secret.expose()).map_err(|_| "the stored password is not text")?;
        Ok(Zeroizing::new(text.to_owned()))
    }

    /// Returns the session with a connected store, and starts it if a call has arrived before the next poll.
    ///
    /// Call this only after the node has completed a linearizable read. Before that, its state may lack the
    /// record of a rejected password.
    fn session(&self, store: &KeyStore) -> Result<Arc<Session>, String> {
        let mut sessions = self.sessions();
        if let Some(session) = sessions.get(&store.id)
            && session.revision == store.revision
        {
            return Ok(Arc::clone(session));
        }
        let view = self.parts.raft.view();
        let store = current_row(&view.state, store.id, store.revision, ConnectionState::Connected)
            .ok_or("the key store is not connected")?;
        let config = self.config_of(store)?;
        let password = self.password(&view.state, store)?;
        let session = Session::start(&self.parts, config, &self.worker, store, &password);
        sessions.insert(store.id, Arc::clone(&session));
        Ok(session)
    }

    fn sessions(&self) -> MutexGuard<'_, BTreeMap<KeyStoreId, Arc<Session>>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the rows until the process exits.
    pub(super) async fn run(self: Arc<Self>) {
        tokio::join!(self.follow_rows(), self.counts.flush_periodically(&self.parts));
    }

    async fn follow_rows(self: &Arc<Self>) {
        let raft = &self.parts.raft;
        let mut attempts: BTreeMap<KeyStoreId, JoinHandle<()>> = BTreeMap::new();
        let mut has_caught_up = false;
        loop {
            sleep(POLL_INTERVAL).await;
            attempts.retain(|_, attempt| !attempt.is_finished());
            self.sessions().retain(|_, session| session.row().is_some());

            if !has_caught_up {
                let has_stores = raft.view().state.key_stores().next().is_some();
                if has_stores {
                    let read = raft.read(Instant::now() + PROPOSAL_TIMEOUT).await;
                    has_caught_up = read.is_ok();
                }
                continue;
            }

            let view = raft.view();
            for store in view.state.key_stores().filter(|store| store.hsm().is_some()) {
                match store.state {
                    ConnectionState::Connecting => {
                        let attempt = || tokio::spawn(Arc::clone(self).connect(store.id, store.revision));
                        attempts.entry(store.id).or_insert_with(attempt);
                    }
                    // A region that was rolled back would put deleted keys back into the HSMs. The health
                    // report shows why a session does not start.
                    ConnectionState::Connected if view.state.check_fence().is_ok() => {
                        drop(self.session(store))
                    }
                    _ => {}
                }
            }
        }
    }

    /// Records the encryptions that are not in the log yet. The workers end with the process.
    pub async fn flush_at_shutdown(&self) {
        let _ = timeout(SHUTDOWN_TIMEOUT, self.counts.flush(&self.parts)).await;
    }
}

/// Returns the store's row if it still has this revision and connection state.
fn current_row(
    state: &State,
    id: KeyStoreId,
    revision: u64,
    connection: ConnectionState,
) -> Option<&Arc<KeyStore>> {
    let store = state.key_store(&id)?;
    (store.revision == revision && store.state == connection).then_some(store)
}
