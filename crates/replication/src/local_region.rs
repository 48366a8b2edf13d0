//! The interface through which replication reads and writes its own region. It is a trait so that tests can
//! run without a Raft group.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use kms_domain::vocabulary::{NodeId, RegionName};
use kms_domain::{KmsError, Proposal, Reply, State};
use kms_raft::Node;
use tokio::time::Instant;

use crate::ReplicationError;

/// A boxed future that a [`LocalRegion`] method returns.
pub type RegionFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, ReplicationError>> + Send + 'a>>;

/// The outcome of a proposal that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The entry's log index.
    pub log_index: u64,
    /// The state machine's reply.
    pub reply: Result<Reply, KmsError>,
}

/// The operations that replication needs from the local node.
pub trait LocalRegion: Send + Sync + 'static {
    /// Returns the newest local state, which may be stale.
    fn state(&self) -> Arc<State>;

    /// Returns the index of the last entry in [`LocalRegion::state`].
    fn applied_index(&self) -> u64;

    /// Returns the last applied entry's term and the index of its term's first entry, or zeros if unknown.
    fn term(&self) -> (u64, u64) {
        (0, 0)
    }

    /// Returns the encoded log position that this node last saved for another region. It survives restarts.
    ///
    /// # Errors
    /// If the disk cannot be read.
    fn load_peer_position(&self, region: &RegionName) -> Result<Option<Vec<u8>>, ReplicationError>;

    /// Saves another region's encoded log position on this node's disk, replacing the previous one.
    fn save_peer_position<'a>(&'a self, region: &'a RegionName, seen: Vec<u8>) -> RegionFuture<'a, ()>;

    /// Returns every voter, with its advertised endpoint if it reports one.
    fn advertised_endpoints(&self) -> RegionFuture<'_, BTreeMap<NodeId, Option<String>>> {
        Box::pin(async { Ok(BTreeMap::new()) })
    }

    /// Records that this node has finished its catch-up after a start.
    fn record_start(&self) {}

    /// Whether another node of the region has done so, which shows that the region was not wholly down.
    fn has_started_member(&self) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {
        Box::pin(async { false })
    }

    /// Whether this node believes that it is the leader.
    fn leads(&self) -> bool;

    /// Performs a linearizable read: the state contains every write acknowledged before the call.
    fn read(&self, deadline: Instant) -> RegionFuture<'_, Arc<State>>;

    /// Waits until the local state has applied `log_index`, and returns it.
    fn state_at(&self, log_index: u64, deadline: Instant) -> RegionFuture<'_, Arc<State>>;

    /// Proposes through the leader. An error does not rule out that the proposal commits.
    fn propose(&self, proposal: Proposal, deadline: Instant) -> RegionFuture<'_, Outcome>;
}

impl LocalRegion for Node {
    fn state(&self) -> Arc<State> {
        Arc::clone(&self.view().state)
    }

    fn applied_index(&self) -> u64 {
        self.view().applied_index().unwrap_or(0)
    }

    fn term(&self) -> (u64, u64) {
        let view = self.view();
        let term = view.applied.map_or(0, |applied| applied.term);
        (term, view.term_began_at.unwrap_or(0))
    }

    fn load_peer_position(&self, region: &RegionName) -> Result<Option<Vec<u8>>, ReplicationError> {
        match self.disk().peer_log_position(region.as_str()) {
            Ok(seen) => Ok(seen.map(Vec::from)),
            Err(error) => Err(ReplicationError::Region(error.to_string())),
        }
    }

    fn save_peer_position<'a>(&'a self, region: &'a RegionName, seen: Vec<u8>) -> RegionFuture<'a, ()> {
        Box::pin(async move {
            let noted = self
                .disk()
                .save_peer_log_position(region.as_str(), seen.into())
                .await;
            noted.map_err(|error| ReplicationError::Region(error.to_string()))
        })
    }

    fn advertised_endpoints(&self) -> RegionFuture<'_, BTreeMap<NodeId, Option<String>>> {
        Box::pin(async move { Ok(Self::advertised_endpoints(self).await) })
    }

    fn record_start(&self) {
        Self::record_start(self);
    }

    fn has_started_member(&self) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {
        Box::pin(Self::has_started_member(self))
    }

    fn leads(&self) -> bool {
        self.is_leader()
    }

    fn read(&self, deadline: Instant) -> RegionFuture<'_, Arc<State>> {
        Box::pin(async move {
            match Self::read(self, deadline).await {
                Ok(view) => Ok(Arc::clone(&view.state)),
                Err(error) => Err(ReplicationError::Region(error.to_string())),
            }
        })
    }

    fn state_at(&self, log_index: u64, deadline: Instant) -> RegionFuture<'_, Arc<State>> {
        Box::pin(async move {
            let mut views = self.watch_views();
            let reached = views.wait_for(|view| view.applied_index() >= Some(log_index));
            match tokio::time::timeout_at(deadline, reached).await {
                Ok(Ok(view)) => Ok(Arc::clone(&view.state)),
                Ok(Err(_)) => Err(ReplicationError::Region("the node has stopped".to_owned())),
                Err(_) => Err(ReplicationError::Region(
                    "this node did not catch up in time".to_owned(),
                )),
            }
        })
    }

    fn propose(&self, proposal: Proposal, deadline: Instant) -> RegionFuture<'_, Outcome> {
        Box::pin(async move {
            match Self::propose(self, &proposal, deadline).await {
                Ok(applied) => Ok(Outcome {
                    log_index: applied.log_index,
                    reply: applied.reply,
                }),
                Err(error) => Err(ReplicationError::Region(error.to_string())),
            }
        })
    }
}
