//! The node's view of each key store, for `kmsctl status`, `kmsctl key-stores status` and the metrics.

use super::KeyStores;
use kms_domain::State;
use kms_domain::model::key_store::{Backend, KeyStore};
use kms_domain::vocabulary::ConnectionState;
use kms_proto::admin::v1::{KeyStoreHealth, KeyStoreMember};
use metrics::gauge;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// The time between updates of the gauges.
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);

impl KeyStores {
    /// Describes every key store, without contacting any HSM or proxy.
    pub fn health(&self, state: &State) -> Vec<KeyStoreHealth> {
        let stores = state.key_stores();
        stores.map(|store| self.health_of(state, store)).collect()
    }

    fn health_of(&self, state: &State, store: &KeyStore) -> KeyStoreHealth {
        let mut health = KeyStoreHealth {
            id: store.id.to_string(),
            name: store.name.clone(),
            account: store.account.to_string(),
            store_type: store.backend.store_type().to_string(),
            state: store.state.to_string(),
            has_keys: state.keys_in_store(store.id).next().is_some(),
            restored: store.restored,
            ..KeyStoreHealth::default()
        };
        match &store.backend {
            Backend::Hsm(_) => self.hsm.describe(state, store, &mut health),
            Backend::Proxy(_) => self.describe_proxy(store, &mut health),
        }
        if store.state != ConnectionState::Connected {
            health.error_code = store.failure.as_ref().map(|failure| failure.code.to_string());
            health.problem = store.failure.as_ref().map(|failure| failure.detail.clone());
        }
        health
    }

    fn describe_proxy(&self, store: &KeyStore, health: &mut KeyStoreHealth) {
        health.problem = self.external.problem(store);
        let Some(status) = self.external.status(store) else {
            return;
        };
        let expires_at = status.certificate_expires_at;
        health.certificate_expires_at =
            expires_at.map(|at| (UNIX_EPOCH + Duration::from_millis(at.0)).into());
        health.members.push(KeyStoreMember {
            name: format!("proxy {}", status.proxy).trim_end().to_owned(),
            location: status.address,
            state: if status.problem.is_some() { "DOWN" } else { "UP" }.to_owned(),
            problem: status.problem,
        });
        let managers = status.key_managers.into_iter();
        health
            .members
            .extend(managers.map(|(name, state)| KeyStoreMember {
                name,
                state: state.to_owned(),
                ..KeyStoreMember::default()
            }));
    }

    pub(super) async fn export_metrics(self: Arc<Self>) {
        loop {
            let stores = self.health(&self.raft.view().state);
            let unavailable = stores
                .iter()
                .filter(|store| store.has_keys && store.problem.is_some());
            gauge!("kms_key_stores_unavailable").set(u32::try_from(unavailable.count()).unwrap_or(u32::MAX));
            let near_limit = stores.iter().map(|store| store.keys_near_limit.len());
            gauge!("kms_hsm_keys_near_limit")
                .set(u32::try_from(near_limit.sum::<usize>()).unwrap_or(u32::MAX));
            tokio::time::sleep(EXPORT_INTERVAL).await;
        }
    }
}
