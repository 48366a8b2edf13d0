//! What a backup of the region is made of.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use super::Node;
use crate::error::ReadError;
use crate::state_machine::{View, encode_meta};

impl Node {
    /// The state with all that was acknowledged before this was called, and who the region's members are and were, as
    /// [`crate::lay_down`] takes it.
    ///
    /// # Errors
    /// As [`Node::read`].
    pub async fn state_to_back_up(&self, deadline: Instant) -> Result<(Arc<View>, Bytes), ReadError> {
        let view = self.read(deadline).await?;
        let membership = encode_meta(&self.inner.core.observed.membership.borrow());
        Ok((view, membership))
    }
}
