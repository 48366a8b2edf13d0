//! The leader copies the stand-in partners' last uses of protected keys into its own region.
//!
//! A call that needs a last use asks the partners itself. The copies answer while a partner is down, and after it has lost
//! its data. A multi-Region key is left out, because each of its copies is a key of its own.

use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::RegionName;
use kms_platform::clock::Clock;
use kms_raft::Node;
use kms_replication::{KEYS_PER_QUESTION_MAX, ReplicationError};
use kms_service::usage::{FLUSH_INTERVAL, KeyUsages};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time between complete copies. Each costs a changed row for every key that the partner has used since.
const COPY_INTERVAL: Duration = Duration::from_secs(3_600);

/// How often the node checks whether a copy is due.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The pause after each page of keys, which leaves the processors to callers.
const PAGE_PAUSE: Duration = Duration::from_millis(50);

/// The longest wait for the uses of one page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct PartnerUseCopier {
    pub(super) raft: Node,
    pub(super) replication: kms_replication::Handle,
    pub(super) clock: Clock,
    pub(super) usage: Arc<KeyUsages>,
}

impl PartnerUseCopier {
    /// Copies when the node becomes the leader, when a partner returns, and every [`COPY_INTERVAL`].
    pub(super) async fn copy_periodically(self) {
        let mut due: BTreeMap<RegionName, Instant> = BTreeMap::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let partners = self.partners_to_ask();
            due.retain(|partner, _| partners.contains(partner));

            for partner in partners {
                if due.get(&partner).is_some_and(|due| Instant::now() < *due) {
                    continue;
                }
                let pause = match self.copy_from(&partner).await {
                    Ok(0) => COPY_INTERVAL,
                    Ok(keys) => {
                        tracing::info!(%partner, keys, "copied a partner's last uses of protected keys");
                        COPY_INTERVAL
                    }
                    Err(error) => {
                        tracing::debug!(%partner, %error, "cannot copy a partner's key uses; will retry");
                        FLUSH_INTERVAL
                    }
                };
                due.insert(partner, Instant::now() + pause);
            }
        }
    }

    /// A fenced region may not have all of its keys yet.
    fn partners_to_ask(&self) -> Vec<RegionName> {
        let view = self.raft.view();
        if self.raft.status().leader != Some(self.raft.node_id()) || view.state.check_fence().is_err() {
            return Vec::new();
        }

        view.state
            .sites()
            .map(|peer| peer.name.clone())
            .filter(|name| self.replication.is_partner(name) && self.replication.may_reach(name))
            .collect()
    }

    /// Returns the number of keys that the partner has used later than this site knew.
    async fn copy_from(&self, partner: &RegionName) -> Result<usize, ReplicationError> {
        let mut copied = 0;
        let mut next = Some(KeyName::FIRST);
        while let Some(first) = next {
            let keys;
            (keys, next) = self.protected_keys_from(first);

            if !keys.is_empty() {
                let found = self
                    .replication
                    .key_uses_at(partner, &keys, PAGE_TIMEOUT, self.clock.now())
                    .await?;
                let state = &self.raft.view().state;
                copied += found
                    .uses
                    .iter()
                    .filter(|used| self.usage.merge(state, used))
                    .count();
            }
            sleep(PAGE_PAUSE).await;
        }
        Ok(copied)
    }

    /// Returns the protected keys of the page that starts at `first`, and the start of the next page.
    fn protected_keys_from(&self, first: KeyName) -> (Vec<KeyName>, Option<KeyName>) {
        let view = self.raft.view();
        let mut keys = view.state.keys_from(first);
        let protected = keys
            .by_ref()
            .take(KEYS_PER_QUESTION_MAX)
            .filter(|key| key.owner().is_some())
            .map(|key| key.name)
            .collect();
        (protected, keys.next().map(|key| key.name))
    }
}
