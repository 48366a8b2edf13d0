//! Spreads certificate revocation lists between a node's listeners, its region's state and the peer regions.

use futures_util::future::join_all;
use kms_domain::model::revocation_lists::{PutRevocationList, RevocationList};
use kms_domain::{Command, Proposal};
use kms_platform::clock::Clock;
use kms_platform::tls::{FirstFetch, ListenerTls, SignedList};
use kms_raft::Node;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

const STATE_INTERVAL: Duration = Duration::from_millis(250);
const PEER_INTERVAL: Duration = Duration::from_secs(3);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(10);
const QUORUM_RETRY_DELAY: Duration = Duration::from_millis(20);

/// How long a starting node waits for a quorum, and for the peer regions' lists, before it lets operators in.
const FIRST_FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// The rounds after which lists are verified and fetched again, because the node may have loaded another CA.
const RECHECK_ROUNDS: u64 = 40;

/// The most lists that are taken from one response.
const LISTS_MAX: usize = 1_024;

/// Enforces the lists in the state, which a restored node has nowhere else, and starts the exchange.
pub fn start(raft: &Node, replication: &kms_replication::Handle, tls: &ListenerTls, clock: &Clock) {
    #[cfg(feature = "faults")]
    if kms_platform::faults::hides_revocations() {
        tls.first_fetch.send_replace(FirstFetch::Finished);
        return;
    }
    let mut exchange = Exchange {
        raft: raft.clone(),
        tls: tls.clone(),
        clock: clock.clone(),
        stored: BTreeMap::new(),
    };
    exchange.read_state();
    tokio::spawn(exchange.run(replication.clone()));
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
    async fn run(mut self, replication: kms_replication::Handle) {
        let first_fetch = self.tls.first_fetch.clone();
        let has_quorum = Box::pin(self.fetch_missed(&replication)).await;
        if !has_quorum {
            first_fetch.send_replace(FirstFetch::AwaitsQuorum);
            while self
                .raft
                .read(Instant::now() + FIRST_FETCH_TIMEOUT)
                .await
                .is_err()
            {
                self.read_state();
                sleep(QUORUM_RETRY_DELAY).await;
            }

            first_fetch.send_replace(FirstFetch::Running);
            Box::pin(self.fetch_missed(&replication)).await;
        }
        first_fetch.send_replace(FirstFetch::Finished);

        let mut retry_at = Instant::now();
        let mut has_failed = false;
        for round in 1..u64::MAX {
            sleep(STATE_INTERVAL).await;
            self.stored
                .retain(|_, list| list.is_some() || !round.is_multiple_of(RECHECK_ROUNDS));
            self.read_state();

            let compared_at = Instant::now().into_std();
            let missing = self.missing_lists();
            if missing.is_empty() {
                self.tls.lists_shared_at.send_replace(Some(compared_at));
            }

            has_failed &= !missing.is_empty();
            self.tls
                .set_unshared_lists(if has_failed { missing.as_slice() } else { &[] });

            if !self.raft.has_quorum() || Instant::now() < retry_at {
                continue;
            }
            let Some(list) = missing.into_iter().next() else {
                continue;
            };
            if let Err(error) = self.store(list).await {
                tracing::warn!(%error, "cannot share a revocation list with the region; will retry");
                retry_at = Instant::now() + RETRY_DELAY;
                has_failed = true;
            }
        }
    }

    /// Fetches the lists that the node's region and the peer regions received while the node was down. Returns
    /// whether its region has answered.
    async fn fetch_missed(&mut self, replication: &kms_replication::Handle) -> bool {
        // The node knows its peers only once it has applied its log. Without a quorum it may not be able to.
        let _ = timeout(FIRST_FETCH_TIMEOUT, self.raft.await_floor()).await;
        if self.raft.view().state.region().is_none() {
            return false;
        }

        let deadline = Instant::now() + FIRST_FETCH_TIMEOUT;
        let mut known = BTreeSet::new();
        let peers = fetch_from_peers(&self.raft, replication, &self.tls, &mut known);
        let (_, read) = tokio::join!(timeout_at(deadline, peers), self.raft.read(deadline));
        self.read_state();
        read.is_ok()
    }

    fn read_state(&mut self) {
        let mut before = std::mem::take(&mut self.stored);
        for row in self.raft.view().state.revocation_lists() {
            let list = before
                .remove(&row.id)
                .unwrap_or_else(|| self.tls.keep_list(&row.der));
            self.stored.insert(row.id, list);
        }
    }

    /// Returns the lists that the listeners have and the state lacks.
    fn missing_lists(&self) -> Vec<SignedList> {
        let mut lists = self.tls.kept_lists();
        lists.retain(|list| {
            !self.stored.contains_key(&list.id)
                && !self.stored.values().flatten().any(|old| old.includes(list))
        });
        lists
    }

    async fn store(&self, list: SignedList) -> Result<(), String> {
        let command = PutRevocationList {
            replaces: self
                .stored
                .values()
                .flatten()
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
    for round in 1..u64::MAX {
        sleep(PEER_INTERVAL).await;
        if round.is_multiple_of(RECHECK_ROUNDS) || known.len() > LISTS_MAX {
            known.clear();
        }

        // A node without a quorum has no leader that would fetch them for it.
        if raft.is_leader() || !raft.has_quorum() {
            fetch_from_peers(&raft, &replication, &tls, &mut known).await;
        }
    }
}

/// Queries all peer regions concurrently, and enforces each response as it arrives.
async fn fetch_from_peers(
    raft: &Node,
    replication: &kms_replication::Handle,
    tls: &ListenerTls,
    known: &mut BTreeSet<[u8; 32]>,
) {
    let peers: Vec<_> = raft.view().state.peers().cloned().collect();
    let mut fetches = Vec::new();
    for peer in peers {
        let mut ids = known.clone();
        fetches.push(async move {
            let lists = Box::pin(replication.fetch_revocation_lists(&peer, &mut ids)).await;
            for der in lists.iter().flatten().take(LISTS_MAX) {
                tls.keep_list(der);
            }
            ids
        });
    }
    let fetched = join_all(fetches).await;
    known.extend(fetched.into_iter().flatten());
}
