//! Finds the last state of a deleted key in the backup store, for `kmsctl backup recover-key`.
//!
//! The search can take longer than an operator's call. It therefore runs in the background, and a repeated
//! call joins it. A result that no call awaits is dropped.

mod root_keys;
mod search;
pub(super) mod trace;

pub use root_keys::EarlierSeal;

use super::findings::lock;
use super::{BackupStore, Backups, background};
use futures_util::future::BoxFuture;
use kms_domain::model::backup::RecoverKey;
use kms_domain::model::grant::Grant;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AliasName, Timestamp};
use kms_keyring::seal::manager::conflict;
use kms_object_store::Patience;
use kms_platform::errors::OperationError;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast;
use tokio::time::timeout;

/// How long one call waits for the search.
const CALL_WAIT: Duration = Duration::from_secs(20);

/// How long a search waits for the store to receive the region's newest changes.
const COVERAGE_WAIT: Duration = Duration::from_secs(10);

/// A brief outage of the store must not end a long search.
const PATIENCE: Patience = Patience {
    limit: Duration::from_secs(30),
    report: |line| tracing::debug!(line, "searching for a deleted key"),
};

/// The last stored state of a deleted key.
pub struct DeletedKey {
    /// The command that recovers it.
    pub command: RecoverKey,
    /// The aliases that it had.
    pub aliases: Vec<AliasName>,
    /// The grants that it had.
    pub grants: Vec<Arc<Grant>>,
    /// The location of the backup from which the replay started.
    pub backup: String,
    /// The log time up to which the key's changes are known.
    pub known_until: Timestamp,
    /// The reason why later changes may be missing. `None` if the replay reached the key's last deletion.
    pub gap: Option<String>,
}

type Outcome = Result<Arc<DeletedKey>, OperationError>;

/// The search that a node is running. There is at most one, because it holds a second state in memory.
pub(super) struct RunningSearch {
    key: KeyName,
    seal_digest: [u8; 32],
    sender: broadcast::Sender<Outcome>,
}

impl Backups {
    /// Starts or joins the search for a key. Returns `None` if it is still running, so that the call must be
    /// repeated.
    ///
    /// # Errors
    /// Fails if no readable backup has the key, or if the node is searching for another key or with other secrets.
    pub fn find_deleted_key(
        self: Arc<Self>,
        key: KeyName,
        seal: EarlierSeal,
    ) -> BoxFuture<'static, Result<Option<Arc<DeletedKey>>, OperationError>> {
        Box::pin(async move {
            let mut outcome = self.join_search(key, seal)?;
            match timeout(CALL_WAIT, outcome.recv()).await {
                Ok(Ok(outcome)) => outcome.map(Some),
                Ok(Err(_)) | Err(_) => Ok(None),
            }
        })
    }

    fn join_search(
        self: &Arc<Self>,
        key: KeyName,
        seal: EarlierSeal,
    ) -> Result<broadcast::Receiver<Outcome>, OperationError> {
        let mut running = lock(&self.key_search);
        match &*running {
            Some(search) if search.key == key && search.seal_digest == seal.digest => {
                return Ok(search.sender.subscribe());
            }
            Some(RunningSearch { key: sought, .. }) => {
                return Err(conflict(format!(
                    "this node is still searching for key {sought} on behalf of an earlier command: try again \
                     later, or choose another node with --endpoint"
                )));
            }
            None => {}
        }

        let (sender, receiver) = broadcast::channel(1);
        *running = Some(RunningSearch {
            key,
            seal_digest: seal.digest,
            sender: sender.clone(),
        });

        let backups = Arc::clone(self);
        tokio::spawn(async move {
            let outcome = backups.search_in_background(key, seal).await;
            *lock(&backups.key_search) = None;
            // The operator may have given up.
            drop(sender.send(outcome));
        });
        Ok(receiver)
    }

    async fn search_in_background(&self, key: KeyName, seal: EarlierSeal) -> Outcome {
        // The deletion may be only a moment old. If it does not reach the store, the search reports a gap.
        let index = self.creator.raft.view().last_change_index;
        let mut views = self.creator.raft.watch_views();
        let covered = views.wait_for(|view| view.state.covered_index() >= index);
        drop(timeout(COVERAGE_WAIT, covered).await);

        let store = BackupStore::open(&self.config).map_err(search::failed)?;
        let store = store.with_patience(PATIENCE);
        let creator = self.creator.clone();
        let found = background::run(async move || search::find(&store, &creator, key, seal).await).await;
        found.map_err(search::failed)?.map(Arc::new)
    }
}
