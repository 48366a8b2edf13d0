//! Stores a copy of a peer region's blocks (deny list entries), and returns it after that region is restored.

use std::sync::Arc;

use kms_domain::limits::{BLOCKS_MAX, BLOCKS_PER_COMMAND_MAX, PEER_BLOCK_TEXT_BYTES_MAX};
use kms_domain::model::command::{RestoreBlocks, UpdatePeerBlocks};
use kms_domain::model::identity::Block;
use kms_domain::model::peer_blocks::BlockTag;
use kms_domain::model::rows::PeerRegion;
use kms_domain::{Command, Proposal};
use kms_proto::internal::replication::v1 as pb;
use tokio::time::Instant;
use tonic::Status;

use super::admission::Admitted;
use super::{Caller, Receiver};
use crate::access::Condition;
use crate::block_copy::{decode_copy, encode_copy};
use crate::recovery::peer_log_positions::PeerLogPosition;
use crate::recovery::rollback_detection::LogPosition;

impl Receiver {
    pub(super) async fn update_block_copies(
        &self,
        admitted: &Admitted<'_>,
        request: &pb::CopyBlocksRequest,
    ) -> Result<pb::CopyBlocksResponse, Status> {
        let Caller { state, peer, .. } = &admitted.caller;
        let mut state = Arc::clone(state);
        let deadline = admitted.deadline;

        let mut update = decode_update(peer, request)
            .ok_or_else(|| Status::invalid_argument("the deny list entries are malformed or too numerous"))?;
        // A region that was rolled back lacks its newest blocks, and would discard exactly those.
        if !update.discard.is_empty() && self.is_rolled_back(peer, request) {
            update.discard.clear();
        }
        // The copies are stored last, because they record that their blocks have been adopted.
        let is_partner = !self.applies(Condition::NotPartner, &admitted.caller);
        let blocks: Vec<Block> = update
            .store
            .iter()
            .zip(&request.store)
            .filter(|(copy, sent)| is_partner && sent.all_regions && state.must_adopt(copy))
            .map(|(copy, _)| copy.block.clone())
            .collect();
        if !blocks.is_empty() {
            let is_oversized =
                |block: &Block| block.reason.len() + block.operator.len() > PEER_BLOCK_TEXT_BYTES_MAX;
            if state.blocks().len() + blocks.len() > BLOCKS_MAX || blocks.iter().any(is_oversized) {
                return Err(Status::failed_precondition(
                    "the blocks do not fit into this region's deny list",
                ));
            }
            for block in &blocks {
                tracing::warn!(partner = %peer.name, who = %block.of, "adopting a block for all regions");
            }
            self.commit(Command::RestoreBlocks(RestoreBlocks { blocks }), deadline)
                .await?;
        }
        if !(update.store.is_empty() && update.discard.is_empty()) {
            self.commit(Command::UpdatePeerBlocks(update), deadline).await?;
            state = self.confirmed_state(deadline).await?;
        }
        let present = state
            .peer_blocks(&peer.name)
            .filter(|copy| copy.incarnation == peer.incarnation);
        let former = state.former_blocks_of(peer).take(BLOCKS_PER_COMMAND_MAX);
        Ok(pb::CopyBlocksResponse {
            tags: present.map(|copy| copy.tag.to_vec()).collect(),
            former: former.map(|copy| encode_copy(copy)).collect(),
        })
    }

    async fn commit(&self, command: Command, deadline: Instant) -> Result<(), Status> {
        let proposal = Proposal::internal((self.clock)(), command);
        let applied = self.region.propose(proposal, deadline).await;
        let reply = applied
            .map_err(|error| Status::unavailable(error.to_string()))?
            .reply;
        reply
            .map(drop)
            .map_err(|refusal| Status::failed_precondition(refusal.to_string()))
    }

    fn is_rolled_back(&self, peer: &PeerRegion, request: &pb::CopyBlocksRequest) -> bool {
        let shown = LogPosition::from(&request.position.clone().unwrap_or_default());
        let seen = PeerLogPosition::load(self.region.as_ref(), &peer.name);
        seen.of(peer)
            .is_some_and(|known| shown.is_rolled_back_from(&known.into()))
    }
}

fn decode_update(peer: &PeerRegion, request: &pb::CopyBlocksRequest) -> Option<UpdatePeerBlocks> {
    if request.store.len().max(request.discard.len()) > BLOCKS_PER_COMMAND_MAX {
        return None;
    }
    let store = request.store.iter().map(|copy| decode_copy(&peer.name, copy));
    let discard = request
        .discard
        .iter()
        .map(|tag| BlockTag::try_from(tag.as_slice()).ok());
    Some(UpdatePeerBlocks {
        region: peer.name.clone(),
        store: store.collect::<Option<_>>()?,
        discard: discard.collect::<Option<_>>()?,
    })
}
