//! Reads the contents of a region's backup.

use std::sync::Arc;

use bytes::Bytes;
use kms_storage::StorageError;
use tokio::time::Instant;

use super::Node;
use crate::error::ReadError;
use crate::replay::{Replay, for_each_entry};
use crate::state_machine::{AppliedId, View, encode_meta};

impl Node {
    /// Returns a linearizable view of the state, and the encoded membership, including removed nodes, for
    /// [`crate::write_restored_state`].
    ///
    /// # Errors
    /// As [`Node::read`].
    pub async fn state_to_back_up(&self, deadline: Instant) -> Result<(Arc<View>, Bytes), ReadError> {
        let view = self.read(deadline).await?;
        let membership = encode_meta(&self.inner.core.observed.membership.borrow());
        Ok((view, membership))
    }

    /// Like [`crate::surviving_state`], for this node's own disk. Blocks on disk I/O.
    ///
    /// # Errors
    /// As that function.
    pub fn surviving_state(&self) -> Result<Replay, StorageError> {
        let view = self.view();
        let mut replay = Replay {
            state: view.state.as_ref().clone(),
            hash: view.hash,
            last: view.applied.unwrap_or(AppliedId { term: 0, index: 0 }),
            members: encode_meta(&self.inner.core.observed.membership.borrow()),
        };
        let next = view.applied.map_or(0, |applied| applied.index + 1);
        for_each_entry(&self.inner.disk, next, |entry| replay.apply(entry))?;
        Ok(replay)
    }
}
