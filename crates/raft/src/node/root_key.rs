//! Admits only nodes that hold the region's root key, and rewrites this node's files for a destruction.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use kms_proto::internal::raft::v1 as pb;
use kms_storage::ImageProgress;

use super::{Core, Node};
use crate::error::MembershipError;
use crate::type_config::NodeId;

/// The ids of the root keys that a node holds. They are not secret.
#[derive(Clone)]
pub(crate) struct RootKeyIds {
    pub(crate) current: [u8; 16],
    pub(crate) others: Vec<[u8; 16]>,
}

impl Core {
    /// Returns the fields of an Identify response: the current key, and the others.
    pub(crate) fn reported_root_keys(&self) -> (Bytes, Vec<Bytes>) {
        let ids = self.root_key_ids();
        let others = ids.others.iter().map(|id| Bytes::copy_from_slice(id));
        (Bytes::copy_from_slice(&ids.current), others.collect())
    }

    fn root_key_ids(&self) -> RootKeyIds {
        let ids = self.root_key_ids.lock();
        ids.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the root key that a new node needs. Once rotations exist, the state knows it first.
    pub(super) fn required_root_key(&self) -> [u8; 16] {
        let state = std::sync::Arc::clone(&self.views.borrow().state);
        let rotated = state.key_hierarchy().and_then(|_| state.root_key_id());
        rotated.unwrap_or_else(|| self.root_key_ids().current)
    }

    /// Returns an error message if a node lacks the region's root key. Such a node could not unwrap the
    /// region's keys, and as the leader it would halt rotation and replication.
    pub(super) fn other_root_key(&self, node_id: NodeId, found: &pb::IdentifyResponse) -> Option<String> {
        let required = self.required_root_key();
        let mut held = std::iter::once(&found.root_key_id).chain(&found.other_root_key_ids);
        (!held.any(|id| id[..] == required)).then(|| {
            format!(
                "node {node_id} holds root key {}, but the region uses {}: generate the root key once, copy \
                 its file or its seals to every node of the region, and empty the data folder of any node \
                 that was started with a different key",
                hex(&found.root_key_id),
                hex(&required)
            )
        })
    }

    /// Fails if the root key has been replaced since a new learner was found to hold `checked`. The rotation
    /// may have completed without that node.
    pub(super) fn check_root_key_unchanged(
        &self,
        node_id: NodeId,
        checked: [u8; 16],
    ) -> Result<(), MembershipError> {
        if self.required_root_key() == checked {
            return Ok(());
        }
        Err(MembershipError::Refused(format!(
            "the root key was replaced while node {node_id} was being added. It remains a non-voting \
             learner: repeat the command, or remove node {node_id}"
        )))
    }
}

impl Node {
    /// Records which root keys this node holds, for the members that add it to a region.
    pub fn set_root_key_ids(&self, current: [u8; 16], others: Vec<[u8; 16]>) {
        let ids = self.inner.core.root_key_ids.lock();
        *ids.unwrap_or_else(PoisonError::into_inner) = RootKeyIds { current, others };
    }

    /// Returns the ids of all voters and learners.
    pub fn member_ids(&self) -> BTreeSet<NodeId> {
        let membership = self.inner.core.observed.membership.borrow();
        membership.nodes().map(|(node_id, _)| *node_id).collect()
    }

    /// Returns the handle with which this node's image can be rewritten.
    pub fn image(&self) -> &ImageProgress {
        &self.inner.image
    }
}
