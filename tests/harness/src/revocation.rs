//! Checks that revocation is immediate: once DisableKey has returned, no node encrypts with the key.

use crate::calls::create_key;
use crate::client::{Kms, within};
use crate::ledger::{CALL_WITHIN, encrypt};
use anyhow::Context;
use kms_proto::kms::v1::DisableKeyRequest;
use std::time::Duration;
use tokio::task::JoinSet;

const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

/// A key that is disabled once and never enabled again.
#[derive(Debug, Clone)]
pub struct Revocation {
    clients: Vec<Kms>,
    key_id: String,
}

impl Revocation {
    /// Creates a key and uses it through each client, so that every node has it in its cache.
    ///
    /// # Errors
    /// Returns a node's error.
    pub async fn prepare(mut clients: Vec<Kms>) -> anyhow::Result<Self> {
        let key_id = create_key(clients.first_mut().context("the region has no nodes")?, false).await?;
        for kms in &clients {
            encrypt(kms.clone(), key_id.clone(), CALL_WITHIN).await?;
        }
        Ok(Self { clients, key_id })
    }

    /// Sends DisableKey to all nodes until the first acknowledges it. Never returns if none does.
    pub async fn disable(&self, call_within: Duration) {
        let mut attempts = JoinSet::new();
        for mut kms in self.clients.clone() {
            let request = DisableKeyRequest {
                key_id: self.key_id.clone(),
            };
            attempts.spawn(async move {
                while kms
                    .disable_key(within(request.clone(), call_within))
                    .await
                    .is_err()
                {
                    tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                }
            });
        }
        attempts.join_next().await;
    }

    /// Sends Encrypt to all nodes concurrently, and returns how many succeed.
    pub async fn count_uses(&self, call_within: Duration) -> usize {
        let call = |kms: &Kms| encrypt(kms.clone(), self.key_id.clone(), call_within);
        let calls: JoinSet<_> = self.clients.iter().map(call).collect();
        calls.join_all().await.iter().flatten().count()
    }
}
