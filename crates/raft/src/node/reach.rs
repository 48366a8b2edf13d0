//! Whether a node is where an operator says that it is. An address that is wrong costs nothing until the node leads or is
//! to be elected, and then the region: so the node has to name itself there, to everybody who will call it.

use std::time::Duration;

use base16ct::lower::encode_string as hex;
use kms_proto::internal::raft::v1 as pb;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Core;
use super::levels::known_by;
use crate::network::{CallError, Peer, Refused};
use crate::type_config::{Member, NodeId};

/// The longest that a node may take to answer at an address, connection and handshake included.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(2_500);

/// How long a node that is asked for another may take: that one's time, and its own.
const WORD_TIMEOUT: Duration = Duration::from_millis(3_500);

/// How long a node that does not listen yet is waited for: it may be starting.
const START_PATIENCE: Duration = Duration::from_secs(3);

/// The wait between two tries.
const PAUSE: Duration = Duration::from_millis(100);

/// What a node told of itself.
pub(super) struct Identified {
    pub(super) member: Member,
    pub(super) initialized: bool,
    /// The newest feature level that its program knows.
    pub(super) feature_level: u32,
    /// Why it cannot be of this region, if it holds another root key.
    pub(super) other_root_key: Option<String>,
}

impl Core {
    /// Asks whoever is at the address whether it is the node. Nothing is remembered of it.
    pub(crate) async fn reach(
        &self,
        node_id: NodeId,
        address: &str,
    ) -> Result<(pb::IdentifyResponse, pb::CallHeader), CallError> {
        let peer = self.peers.connect(node_id, &Member::unidentified(address));
        let message = pb::IdentifyRequest {
            header: peer.header(),
        };
        peer.exchange(message, ANSWER_TIMEOUT, |mut client, request| async move {
            client.identify(request).await
        })
        .await
    }

    /// Asks a node, at the address that an operator gave, for its store, its root key, and whether it belongs to a group
    /// already. A node id that was met with another store before is refused. This node may ask itself: the question goes
    /// through the network.
    ///
    /// # Errors
    /// What is wrong, for the operator.
    pub(super) async fn identify(
        &self,
        node_id: NodeId,
        address: &str,
        deadline: Instant,
    ) -> Result<Identified, String> {
        let until = deadline.min(Instant::now() + START_PATIENCE);
        let (answer, header) = loop {
            match self.reach(node_id, address).await {
                Ok(answer) => break answer,
                Err(CallError::NotSent(..)) if Instant::now() < until => tokio::time::sleep(PAUSE).await,
                Err(error) => return Err(not_there(&error, node_id, address)),
            }
        };
        let other_root_key = self.other_root_key(node_id, &answer.root_key_id);
        let refused = |error: Refused| {
            format!("{error}: a node id cannot be reused with a different disk; give the node a new id")
        };
        let store_id = if node_id == self.local.node_id() {
            self.local.store_id()
        } else if other_root_key.is_none() {
            self.local.check_life(&header, None).await.map_err(refused)?
        } else {
            // Not remembered: the node is to come again with another disk.
            Member::unidentified(address).store_id
        };
        Ok(Identified {
            member: Member::new(store_id, address),
            initialized: answer.initialized,
            feature_level: known_by(&answer),
            other_root_key,
        })
    }

    /// Why a node cannot be of this region, if it holds another root key: it could open nothing of what the region
    /// keeps, and as the leader would end rotation and shipping.
    fn other_root_key(&self, node_id: NodeId, found: &[u8]) -> Option<String> {
        let own = &self.root_key_id;
        (found != own).then(|| {
            format!(
                "node {node_id} holds root key {}, but this node holds {}: generate the root key once, copy \
                 its file to every node of the region, and empty the data folder of any node that was \
                 started with a different key",
                hex(found),
                hex(own)
            )
        })
    }

    /// Has each of `askers` call the node at its address: an address may be good for this node and mean nothing, or
    /// another machine, to others. Those that cannot be asked are passed over, and so are those of a version that does
    /// not know the question.
    ///
    /// # Errors
    /// What one of them met instead of the node.
    pub(super) async fn must_be_reached_by(
        &self,
        askers: impl Iterator<Item = (NodeId, Member)>,
        node_id: NodeId,
        member: &Member,
    ) -> Result<(), String> {
        let mut asking = JoinSet::new();
        for (asker_id, asker) in askers.filter(|(id, _)| *id != node_id && *id != self.local.node_id()) {
            let asker = self.peers.connect(asker_id, &asker);
            let member = member.clone();
            asking.spawn(async move { ask_to_reach(&asker, node_id, &member).await });
        }
        while let Some(answer) = asking.join_next().await {
            if let Ok(Err(problem)) = answer {
                return Err(problem);
            }
        }
        Ok(())
    }
}

async fn ask_to_reach(asker: &Peer, node_id: NodeId, member: &Member) -> Result<(), String> {
    let message = pb::ReachRequest {
        header: asker.header(),
        node_id,
        address: member.address.clone(),
    };
    let asked = asker.exchange(message, WORD_TIMEOUT, |mut client, request| async move {
        client.reach(request).await
    });
    let answer: pb::ReachResponse = match asked.await {
        Ok((answer, _)) => answer,
        Err(error) => {
            tracing::debug!(%error, "skipping a member that could not be asked to verify an address");
            return Ok(());
        }
    };
    let asker_id = asker.node_id();
    if !answer.problem.is_empty() {
        return Err(format!(
            "node {asker_id} cannot reach node {node_id} at {}: {}; {WHICH_ADDRESS}",
            member.address, answer.problem
        ));
    }
    if answer.store_id[..] != member.store_id.0 {
        return Err(format!(
            "at {} node {asker_id} finds node {node_id} with store {}, not {}; {WHICH_ADDRESS}",
            member.address,
            hex(&answer.store_id),
            member.store_id
        ));
    }
    Ok(())
}

const WHICH_ADDRESS: &str = "use the address at which the other nodes reach its raft listener";

fn not_there(error: &CallError, node_id: NodeId, address: &str) -> String {
    match error {
        CallError::NotSent(_, reason) => {
            format!("cannot reach node {node_id} at {address}: {reason}; {WHICH_ADDRESS}")
        }
        error => format!("at {address}: {error}; {WHICH_ADDRESS}"),
    }
}
