//! Verifies that the expected node responds at the address that an operator supplied.
//!
//! A wrong address can go unnoticed until that node leads or is needed for an election, and then cause an
//! outage. Every member that will call the node therefore checks the address first.

use std::time::Duration;

use base16ct::lower::encode_string as hex;
use kms_proto::internal::raft::v1 as pb;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Core;
use crate::network::{CallError, Peer, PeerRejection};
use crate::type_config::{Member, NodeId};
use crate::wire::store_id_from_pb;

/// Timeout for a node to respond at an address, including the connection and the TLS handshake.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Timeout for a member that checks an address on this node's behalf. It includes [`RESPONSE_TIMEOUT`].
const INDIRECT_TIMEOUT: Duration = Duration::from_millis(3_500);

/// How long to retry a node that is not listening. It may still be starting.
const STARTUP_WAIT: Duration = Duration::from_secs(3);

/// Delay between attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// What a node reported about itself.
pub(super) struct Identified {
    pub(super) member: Member,
    pub(super) initialized: bool,
    /// The highest feature level that its binary supports.
    pub(super) feature_level: u32,
    /// An error message, if it lacks the region's root key.
    pub(super) other_root_key: Option<String>,
}

impl Core {
    /// Calls Identify at `address`, and checks that `node_id` responds. Does not record the node's store.
    pub(crate) async fn reach(
        &self,
        node_id: NodeId,
        address: &str,
    ) -> Result<(pb::IdentifyResponse, pb::CallHeader), CallError> {
        let peer = self.peers.connect(node_id, &Member::unidentified(address));
        peer.identify_unverified(RESPONSE_TIMEOUT).await
    }

    /// Queries the node at an operator-supplied address for its store, its root key, and whether it already
    /// belongs to a group. Rejects a node id that was seen with a different store. A query of this node
    /// itself also goes through the network, to verify its own address.
    ///
    /// # Errors
    /// A message for the operator.
    pub(super) async fn identify(
        &self,
        node_id: NodeId,
        address: &str,
        deadline: Instant,
    ) -> Result<Identified, String> {
        let until = deadline.min(Instant::now() + STARTUP_WAIT);
        let (response, header) = loop {
            match self.reach(node_id, address).await {
                Ok(response) => break response,
                Err(CallError::NotSent(..)) if Instant::now() < until => tokio::time::sleep(PAUSE).await,
                Err(error) => return Err(unreachable_message(&error, node_id, address)),
            }
        };
        let other_root_key = self.other_root_key(node_id, &response);
        let refused = |error: PeerRejection| {
            format!(
                "{error}: a node id cannot be reused with a different disk; run `kmsctl recover`, or give the node a new id"
            )
        };
        let store_id = if node_id == self.local.node_id() {
            self.local.store_id()
        } else if header.generation > 0 {
            // The store that is recorded for this id may be an earlier one. The membership decides which is current.
            store_id_from_pb(&header.store_id).map_err(|error| error.to_string())?
        } else if other_root_key.is_none() {
            self.local.check_boot(&header, None).await.map_err(refused)?
        } else {
            // Do not record the store: the node has to come back with an empty data folder.
            Member::unidentified(address).store_id
        };
        Ok(Identified {
            member: Member {
                generation: header.generation,
                ..Member::new(store_id, address)
            },
            initialized: response.initialized,
            feature_level: response.feature_level,
            other_root_key,
        })
    }

    /// Has each of `verifiers` call the node at its address. An address that works from this node may be
    /// unreachable, or be a different machine, from another. Unreachable verifiers are skipped.
    ///
    /// # Errors
    /// A message that describes what a verifier found instead of the node.
    pub(super) async fn verify_address_from(
        &self,
        verifiers: impl Iterator<Item = (NodeId, Member)>,
        node_id: NodeId,
        member: &Member,
    ) -> Result<(), String> {
        let mut calls = JoinSet::new();
        for (verifier_id, verifier) in
            verifiers.filter(|(id, _)| *id != node_id && *id != self.local.node_id())
        {
            let verifier = self.peers.connect(verifier_id, &verifier);
            let member = member.clone();
            calls.spawn(async move { verify_from(&verifier, node_id, &member).await });
        }
        while let Some(response) = calls.join_next().await {
            if let Ok(Err(problem)) = response {
                return Err(problem);
            }
        }
        Ok(())
    }
}

async fn verify_from(verifier: &Peer, node_id: NodeId, member: &Member) -> Result<(), String> {
    let message = pb::ReachRequest {
        header: verifier.header(),
        node_id,
        address: member.address.clone(),
    };
    let call = verifier.exchange(message, INDIRECT_TIMEOUT, |mut client, request| async move {
        client.reach(request).await
    });
    let response: pb::ReachResponse = match call.await {
        Ok((response, _)) => response,
        Err(error) => {
            tracing::debug!(%error, "skipping a member that could not be asked to verify an address");
            return Ok(());
        }
    };
    let verifier_id = verifier.node_id();
    if !response.problem.is_empty() {
        return Err(format!(
            "node {verifier_id} cannot reach node {node_id} at {}: {}; {ADDRESS_HINT}",
            member.address, response.problem
        ));
    }
    if response.store_id[..] != member.store_id.0 {
        return Err(format!(
            "at {} node {verifier_id} finds node {node_id} with store {}, not {}; {ADDRESS_HINT}",
            member.address,
            hex(&response.store_id),
            member.store_id
        ));
    }
    Ok(())
}

const ADDRESS_HINT: &str = "use the address at which the other nodes reach its raft listener";

fn unreachable_message(error: &CallError, node_id: NodeId, address: &str) -> String {
    match error {
        CallError::NotSent(_, reason) => {
            format!("cannot reach node {node_id} at {address}: {reason}; {ADDRESS_HINT}")
        }
        error => format!("at {address}: {error}; {ADDRESS_HINT}"),
    }
}
