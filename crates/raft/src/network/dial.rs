//! Connections to peers. This crate does not handle certificates: the server supplies mutually authenticated
//! channels.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use kms_proto::internal::raft::v1::raft_internal_client::RaftInternalClient;
use tokio::sync::watch;
use tonic::transport::Channel;

use super::local_node::LocalNode;
use super::peer::Peer;
use super::snapshot_transfers::SnapshotTransfers;
use crate::log_store::PeerDisks;
use crate::settings::{MESSAGE_BYTES_MAX, RaftSettings};
use crate::type_config::{Member, NodeId, StoredMembership};

/// Why a channel to a peer cannot be created, for example an invalid address.
#[derive(Debug, Clone, thiserror::Error)]
#[error("cannot connect: {0}")]
pub struct DialError(pub String);

/// Creates channels to the raft listeners of peers.
pub trait Dial: Send + Sync + 'static {
    /// Creates a channel to `node` at `address` (`host:port`). The channel must connect on first use,
    /// reconnect automatically, and reject a peer whose certificate does not name this region and `node`.
    ///
    /// # Errors
    /// If the address or the local certificate cannot be used.
    fn channel(&self, node: NodeId, address: &str) -> Result<Channel, DialError>;
}

/// Creates [`Peer`]s, and caches one per member for short calls such as forwarding, reads and clock readings.
pub(crate) struct Peers {
    dial: Arc<dyn Dial>,
    local: Arc<LocalNode>,
    settings: RaftSettings,
    shared: Mutex<HashMap<NodeId, Peer>>,
    /// Set once the Raft core has started.
    membership: OnceLock<watch::Receiver<Arc<StoredMembership>>>,
    pub(crate) disks: PeerDisks,
    pub(crate) transfers: SnapshotTransfers,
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
            transfers: SnapshotTransfers::default(),
        }
    }

    /// Subscribes to membership changes, so that [`Peers::moved`] can detect new addresses.
    pub(crate) fn follow(&self, membership: watch::Receiver<Arc<StoredMembership>>) {
        // This is called once. A second receiver would be equivalent to the first.
        let _ = self.membership.set(membership);
    }

    /// Returns the peer's entry in the newest membership, if its address or store differs from the one in
    /// use.
    pub(super) fn moved(&self, peer: &Peer) -> Option<Member> {
        let membership = self.membership.get()?.borrow();
        let now = membership.get_node(&peer.node_id())?;
        (!now.is_same_as(peer.member())).then(|| now.clone())
    }

    /// Creates a peer with a dedicated connection, which is opened on first use.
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

    /// Returns the cached peer, whose connection all short calls share.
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
