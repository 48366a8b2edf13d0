//! How connections to peers are made. This crate must not know certificates: the server supplies
//! channels that authenticate both ends.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use kms_proto::internal::raft::v1::raft_internal_client::RaftInternalClient;
use tokio::sync::watch;
use tonic::transport::Channel;

use super::local_node::LocalNode;
use super::peer::Peer;
use crate::log_store::PeerDisks;
use crate::settings::{MESSAGE_BYTES_MAX, RaftSettings};
use crate::type_config::{Member, NodeId, StoredMembership};

/// Why there is no channel to a peer, for example an address that does not parse.
#[derive(Debug, Clone, thiserror::Error)]
#[error("cannot connect: {0}")]
pub struct DialError(pub String);

/// Makes channels to the raft listeners of peers.
pub trait Dial: Send + Sync + 'static {
    /// A channel to `node` at `address` (`host:port`) that connects when first used, reconnects by
    /// itself, and refuses a peer whose certificate does not name this region and this node.
    ///
    /// # Errors
    /// When the address or the local certificate cannot be used.
    fn channel(&self, node: NodeId, address: &str) -> Result<Channel, DialError>;
}

/// Makes [`Peer`]s; keeps one for calls that any task makes (forwarding, reads, clocks).
pub(crate) struct Peers {
    dial: Arc<dyn Dial>,
    local: Arc<LocalNode>,
    settings: RaftSettings,
    shared: Mutex<HashMap<NodeId, Peer>>,
    /// Set once the group runs.
    membership: OnceLock<watch::Receiver<Arc<StoredMembership>>>,
    pub(crate) disks: PeerDisks,
}

impl Peers {
    pub(crate) fn new(dial: Arc<dyn Dial>, local: Arc<LocalNode>, settings: RaftSettings) -> Self {
        Self {
            dial,
            local,
            settings,
            shared: Mutex::new(HashMap::new()),
            membership: OnceLock::new(),
            disks: PeerDisks::default(),
        }
    }

    /// From now on tells where a member is that has moved.
    pub(crate) fn follow(&self, membership: watch::Receiver<Arc<StoredMembership>>) {
        // Nobody calls this twice; the first would be as good.
        let _ = self.membership.set(membership);
    }

    /// Where the newest membership says that the peer is, if that is not where it is called.
    pub(super) fn moved(&self, peer: &Peer) -> Option<Member> {
        let membership = self.membership.get()?.borrow();
        let now = membership.get_node(&peer.node_id())?;
        (!now.is_same_as(peer.member())).then(|| now.clone())
    }

    /// A peer with a connection of its own, which is made when it is first used.
    pub(crate) fn connect(&self, node_id: NodeId, member: &Member) -> Peer {
        let client = self.dial.channel(node_id, &member.address).map(|channel| {
            RaftInternalClient::new(channel)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX)
        });
        Peer::new(
            Arc::clone(&self.local),
            node_id,
            member.clone(),
            client,
            &self.settings,
        )
    }

    /// A peer over the connection that all short calls to it share.
    pub(crate) fn shared(&self, node_id: NodeId, member: &Member) -> Peer {
        let mut shared = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(peer) = shared.get(&node_id)
            && peer.member().is_same_as(member)
        {
            return peer.clone();
        }
        let peer = self.connect(node_id, member);
        shared.insert(node_id, peer.clone());
        peer
    }
}
