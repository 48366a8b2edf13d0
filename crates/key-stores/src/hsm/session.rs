//! This node's workers for one connected key store, and their upkeep.

use super::connect::{rejection, report};
use super::keys::{object_name, stored_key};
use super::{POLL_INTERVAL, Parts, current_row};
use kms_domain::model::key_store::{ConnectionEvent, ConnectionFailure, KeyStore};
use kms_domain::vocabulary::{ConnectionErrorCode, ConnectionState, KeyStoreId};
use kms_hsm::{Cause, Cluster, ClusterConfig, Inventory, MemberState, WorkerCommand};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How often a session checks for deleted keys and returning HSMs.
const DELETION_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause before repeating work that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The workers of one key store. They run while its row stays `CONNECTED` at the same revision.
pub(super) struct Session {
    parts: Parts,
    id: KeyStoreId,
    pub(super) revision: u64,
    pub(super) cluster: Cluster,
}

impl Session {
    pub(super) fn start(
        parts: &Parts,
        config: &ClusterConfig,
        worker: &WorkerCommand,
        store: &KeyStore,
        password: &str,
    ) -> Arc<Self> {
        let rejected_by: Vec<String> = store.rejected_by.keys().cloned().collect();
        let inventory = inventory(parts.clone(), store.id);
        let session = Arc::new(Self {
            parts: parts.clone(),
            id: store.id,
            revision: store.revision,
            cluster: Cluster::start(config, worker, password, inventory, &rejected_by),
        });
        tokio::spawn(Arc::clone(&session).run());
        session
    }

    /// Returns the store's newest row, or `None` if this session is outdated.
    pub(super) fn row(&self) -> Option<Arc<KeyStore>> {
        let view = self.parts.raft.view();
        current_row(&view.state, self.id, self.revision, ConnectionState::Connected).cloned()
    }

    async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.follow_row() => {}
            () = self.record_rejections() => {}
            () = self.remove_deleted_keys() => {}
        }
        self.cluster.stop().await;
        tracing::info!(store = %self.id, "the workers of the HSM key store have ended");
    }

    /// Applies the rejections that other nodes have recorded. Returns when the session is outdated.
    async fn follow_row(&self) {
        while let Some(store) = self.row() {
            for member in store.rejected_by.keys() {
                self.cluster.forbid_login(member);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Records each HSM that rejects the password, so that no node presents it there again. Once all HSMs
    /// have rejected it, the key store fails.
    async fn record_rejections(&self) {
        while let Some(store) = self.row() {
            let mut unrecorded = self.cluster.status();
            unrecorded.retain(|member| !store.rejected_by.contains_key(&member.name));
            let command = if unrecorded.is_empty() {
                let members: Vec<&str> = store.rejected_by.keys().map(String::as_str).collect();
                let failure = ConnectionFailure {
                    code: ConnectionErrorCode::InvalidCredentials,
                    detail: format!("every HSM has rejected the password: {}", members.join(", ")),
                };
                Some(report(&store, ConnectionEvent::Failed(failure)))
            } else {
                let rejecting = unrecorded.into_iter().find(
                    |member| matches!(&member.state, MemberState::Down(error) if error.cause == Cause::PinRejected),
                );
                rejecting.map(|member| rejection(&store, member.name))
            };

            if let Some(command) = command {
                let proposed = self.parts.propose(command).await;
                if let Err(error) = proposed
                    && self.row().is_some()
                {
                    tracing::warn!(store = %self.id, %error, "cannot record a rejected password; will retry");
                    sleep(RETRY_PAUSE).await;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Destroys the objects of deleted keys, whenever a key is deleted or an HSM returns. Every node does
    /// this, because a node that lags may have just copied such a key into an HSM.
    async fn remove_deleted_keys(&self) {
        let mut last_checked = None;
        loop {
            sleep(DELETION_POLL_INTERVAL).await;
            let deleted_count = self.parts.raft.view().state.deleted_hsm_keys_of(self.id).count();
            let members = self.cluster.status().into_iter();
            let in_service = members.filter(|member| member.state == MemberState::Up);
            let now = (deleted_count, in_service.map(|member| member.name).collect());
            if deleted_count == 0 || last_checked.as_ref() == Some(&now) {
                continue;
            }

            let is_complete = self.destroy_objects(&now.1).await;
            if is_complete {
                last_checked = Some(now);
            } else {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Destroys the objects that have a tombstone. Returns whether the HSMs in service are known to have none
    /// left.
    async fn destroy_objects(&self, in_service: &BTreeSet<String>) -> bool {
        let mut present = BTreeSet::new();
        let mut is_complete = true;
        for (member, listed) in self.cluster.list_keys().await {
            is_complete &= listed.is_ok() || !in_service.contains(&member);
            present.extend(listed.unwrap_or_default());
        }

        let deleted: Vec<String> = self
            .parts
            .raft
            .view()
            .state
            .deleted_hsm_keys_of(self.id)
            .map(|tombstone| object_name(self.id, tombstone.key.key_id))
            .filter(|name| present.contains(name))
            .collect();
        for name in deleted {
            match self.cluster.delete_key(&name).await {
                Ok(()) => tracing::info!(key = %name, "removed a deleted key from every HSM"),
                Err(error) => {
                    tracing::warn!(key = %name, %error, "a deleted key may remain in an HSM; will retry");
                    is_complete = false;
                }
            }
        }
        is_complete
    }
}

/// Returns the source of the keys that an HSM must hold before it serves calls.
fn inventory(parts: Parts, id: KeyStoreId) -> Inventory {
    Arc::new(move || {
        let view = parts.raft.view();
        let keys = view.state.keys_in_store(id).filter(|key| !key.was_destroyed());
        keys.filter_map(|key| {
            let row = view.state.material(&key.name, &key.current_material?)?;
            stored_key(&parts.keyring, &view.state, id, key, row)
                .inspect_err(|error| tracing::error!(key = %key.name, %error, "cannot copy a key to an HSM"))
                .ok()
        })
        .collect()
    })
}
