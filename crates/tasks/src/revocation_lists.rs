//! Spreads certificate revocation lists between a node's listeners, its region's state and the peer regions.

use kms_domain::feature_level::REVOCATION_LISTS_LEVEL;
use kms_domain::model::revocation_lists::{PutRevocationList, RevocationList};
use kms_domain::{Command, Proposal};
use kms_platform::clock::Clock;
use kms_platform::tls::{ListenerTls, SignedList};
use kms_raft::Node;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const STATE_INTERVAL: Duration = Duration::from_millis(250);
const PEER_INTERVAL: Duration = Duration::from_secs(3);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The rounds after which lists are verified and fetched again, because the node may have loaded another CA.
const RECHECK_ROUNDS: u64 = 40;

/// The most lists that are taken from one response.
const LISTS_MAX: usize = 1_024;

/// Enforces the lists in the state, which a restored node has nowhere else, and starts the exchange.
pub fn start(raft: &Node, replication: &kms_replication::Handle, tls: &ListenerTls, clock: &Clock) {
    let mut exchange = Exchange {
        raft: raft.clone(),
        tls: tls.clone(),
        clock: clock.clone(),
        stored: BTreeMap::new(),
    };
    exchange.read_state();
    tokio::spawn(exchange.run());
    tokio::spawn(follow_peers(raft.clone(), replication.clone(), tls.clone()));
}

struct Exchange {
    raft: Node,
    tls: ListenerTls,
    clock: Clock,
    /// The lists in the state. `None` stands for the list of a CA that this node does not trust.
    stored: BTreeMap<[u8; 32], Option<SignedList>>,
}

impl Exchange {
    async fn run(mut self) {
        let mut retry_at = Instant::now();
        for round in 1_u64.. {
            sleep(STATE_INTERVAL).await;
            self.stored
                .retain(|_, list| list.is_some() || !round.is_multiple_of(RECHECK_ROUNDS));
            self.read_state();
            if Instant::now() >= retry_at
                && let Err(error) = self.store_next().await
            {
                tracing::warn!(%error, "cannot share a revocation list with the region; will retry");
                retry_at = Instant::now() + RETRY_DELAY;
            }
        }
    }

    fn read_state(&mut self) {
        let mut before = std::mem::take(&mut self.stored);
        for row in self.raft.view().state.revocation_lists() {
            let list = before.remove(&row.id).unwrap_or_else(|| {
                self.tls.keep_list(&row.der);
                self.tls.verify_list(&row.der)
            });
            self.stored.insert(row.id, list);
        }
    }

    /// Proposes one list that the listeners have and the state lacks.
    async fn store_next(&self) -> Result<(), String> {
        let stored = || self.stored.values().flatten();
        let is_missing = |list: &SignedList| {
            !self.stored.contains_key(&list.id) && !stored().any(|old| old.includes(list))
        };
        let can_store = self.raft.has_quorum() && self.raft.view().state.has_level(REVOCATION_LISTS_LEVEL);
        let Some(list) = self
            .tls
            .kept_lists()
            .into_iter()
            .find(|list| can_store && is_missing(list))
        else {
            return Ok(());
        };
        let command = PutRevocationList {
            replaces: stored()
                .filter(|old| list.includes(old))
                .map(|old| old.id)
                .collect(),
            list: RevocationList {
                id: list.id,
                der: list.der,
            },
        };
        let proposal = Proposal::internal(self.clock.now(), Command::PutRevocationList(Box::new(command)));
        let applied = self
            .raft
            .propose(&proposal, Instant::now() + PROPOSAL_TIMEOUT)
            .await;
        applied
            .map_err(|error| error.to_string())?
            .reply
            .map_err(|error| error.to_string())?;
        tracing::info!("shared a revocation list with the region");
        Ok(())
    }
}

async fn follow_peers(raft: Node, replication: kms_replication::Handle, tls: ListenerTls) {
    let mut known = BTreeSet::new();
    for round in 1_u64.. {
        sleep(PEER_INTERVAL).await;
        if round.is_multiple_of(RECHECK_ROUNDS) || known.len() > LISTS_MAX {
            known.clear();
        }
        let peers: Vec<_> = raft
            .view()
            .state
            .peers()
            .filter(|_| raft.is_leader())
            .cloned()
            .collect();
        for peer in peers {
            let lists = Box::pin(replication.fetch_revocation_lists(&peer, &mut known)).await;
            for der in lists.iter().flatten().take(LISTS_MAX) {
                tls.keep_list(der);
            }
        }
    }
}
