//! What replication asks of its own region: read, propose, who leads. A door, so that the driver can be tested
//! without a group of nodes.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, Proposal, Reply, State};
use kms_raft::Node;
use tokio::time::Instant;

use crate::ReplicationError;

/// An answer that takes time.
pub type Later<'a, T> = Pin<Box<dyn Future<Output = Result<T, ReplicationError>> + Send + 'a>>;

/// The outcome of a proposal that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// Its place in the log.
    pub log_index: u64,
    /// What the state machine answered.
    pub reply: Result<Reply, KmsError>,
}

/// This node, as far as replication needs it.
pub trait LocalRegion: Send + Sync + 'static {
    /// The newest state on this node; it may be behind.
    fn state(&self) -> Arc<State>;

    /// The last log entry that [`LocalRegion::state`] holds.
    fn applied_index(&self) -> u64;

    /// The term of that entry and the first entry of the term; zeros where that is not known.
    fn term(&self) -> (u64, u64) {
        (0, 0)
    }

    /// What this node has noted last of another region, also before it was started.
    ///
    /// # Errors
    /// When its disk does not tell.
    fn seen_of(&self, region: &RegionName) -> Result<Option<Vec<u8>>, ReplicationError>;

    /// Notes something else in its place, on this node's disk.
    fn note_seen<'a>(&'a self, region: &'a RegionName, seen: Vec<u8>) -> Later<'a, ()>;

    /// Whether this node leads, as far as it knows.
    fn leads(&self) -> bool;

    /// A state that holds every write acknowledged before the call.
    fn read(&self, deadline: Instant) -> Later<'_, Arc<State>>;

    /// A state in which the log up to `log_index` is applied.
    fn state_at(&self, log_index: u64, deadline: Instant) -> Later<'_, Arc<State>>;

    /// Proposes through the leader, wherever it is. Fails when the outcome is not known, too.
    fn propose(&self, proposal: Proposal, deadline: Instant) -> Later<'_, Outcome>;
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

    fn seen_of(&self, region: &RegionName) -> Result<Option<Vec<u8>>, ReplicationError> {
        match self.disk().seen_of(region.as_str()) {
            Ok(seen) => Ok(seen.map(Vec::from)),
            Err(error) => Err(ReplicationError::Region(error.to_string())),
        }
    }

    fn note_seen<'a>(&'a self, region: &'a RegionName, seen: Vec<u8>) -> Later<'a, ()> {
        Box::pin(async move {
            let noted = self.disk().note_seen(region.as_str(), seen.into()).await;
            noted.map_err(|error| ReplicationError::Region(error.to_string()))
        })
    }

    fn leads(&self) -> bool {
        self.is_leader()
    }

    fn read(&self, deadline: Instant) -> Later<'_, Arc<State>> {
        Box::pin(async move {
            match Self::read(self, deadline).await {
                Ok(view) => Ok(Arc::clone(&view.state)),
                Err(error) => Err(ReplicationError::Region(error.to_string())),
            }
        })
    }

    fn state_at(&self, log_index: u64, deadline: Instant) -> Later<'_, Arc<State>> {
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

    fn propose(&self, proposal: Proposal, deadline: Instant) -> Later<'_, Outcome> {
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
