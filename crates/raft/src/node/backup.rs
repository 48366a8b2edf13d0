//! Reads the contents of a region's backup.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use super::Node;
use crate::error::ReadError;
use crate::state_machine::{View, encode_meta};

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
}
