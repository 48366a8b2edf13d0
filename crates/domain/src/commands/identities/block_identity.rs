//! Adds identities to this region's deny list and removes them. A block takes effect at once, even if the
//! identity's home region is unreachable.

use crate::commands::Outcome;
use crate::limits::{BLOCKS_MAX, REASON_CHARS_MAX};
use crate::model::identity::{Block, IdentityId};
use crate::model::parcels::ChangeKind;
use crate::model::peer_blocks::PeerBlock;
use crate::model::rows::{Row, RowKey};
use crate::multi_region::parcel_queue::queue_with;
use crate::rules::region::current_region;
use crate::vocabulary::{IamKind, Timestamp};
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// The most removed blocks of one identity that a parcel lists. The partner keeps any older one.
const LIFTED_BLOCKS_MAX: usize = 16;

/// Blocks an identity that exists in this region. Blocking it again replaces the entry.
pub(crate) fn block(state: &State, block: &Block) -> Outcome {
    current_region(state)?;
    let can_be_blocked = match block.of {
        IdentityId::IamResource(id) => matches!(id.kind(), IamKind::User | IamKind::Role),
        IdentityId::Account(_) | IdentityId::AccessKey(_) => true,
    };
    if !can_be_blocked || block.reason.chars().count() > REASON_CHARS_MAX {
        let text = format!(
            "only accounts, access keys, users and roles can be blocked, and the reason must not exceed \
             {REASON_CHARS_MAX} characters"
        );
        return Err(KmsError::Validation(text));
    }
    if state.home_row(block.of).is_none() {
        return Err(KmsError::IdentityNotFound(block.of));
    }
    if state.blocks.len() >= BLOCKS_MAX && state.block(&block.of).is_none() {
        return Err(KmsError::LimitExceeded(format!(
            "this region's deny list has reached its limit of {BLOCKS_MAX} entries; remove one first"
        )));
    }
    let mut changes = Changes::none();
    changes.put(Row::Block(Arc::new(block.clone())));
    Ok((Reply::Done, changes))
}

/// Removes a block, so that the identity's own status and policies apply again.
pub(crate) fn unblock(state: &State, of: &IdentityId) -> Outcome {
    current_region(state)?;
    if state.block(of).is_none() {
        return Err(KmsError::NotFound(format!("{of} is not blocked in this region")));
    }
    let mut changes = Changes::none();
    changes.remove(RowKey::Block(*of));
    Ok((Reply::Done, changes))
}

/// Removes this region's block, if there is one, and lifts the copies of the peers' blocks. The copies remain, because
/// the peers would otherwise send them again. Those of unpaired regions are removed.
pub(crate) fn lift(state: &State, of: &IdentityId) -> Outcome {
    let mut changes = Changes::none();
    changes.remove(RowKey::Block(*of));
    for copy in state.peer_blocks.values().filter(|copy| copy.block.of == *of) {
        if state.peer(&copy.region).is_none() {
            changes.remove(RowKey::PeerBlock(copy.region.clone(), copy.tag));
            continue;
        }

        changes.put(Row::PeerBlock(Arc::new(PeerBlock {
            is_lifted: true,
            ..PeerBlock::clone(copy)
        })));
    }
    Ok((Reply::Done, changes))
}

/// Like [`lift`], and has the stand-in partners remove those of their blocks that this region knows of.
pub(crate) fn lift_everywhere(state: &State, of: &IdentityId) -> Outcome {
    let copies = state.peer_blocks.values().map(|copy| &copy.block);
    let known = copies
        .filter(|block| block.of == *of)
        .chain(state.block(of).map(AsRef::as_ref));
    let lifted: Vec<Timestamp> = known.map(|block| block.since).collect();

    let (reply, mut changes) = lift(state, of)?;
    for partner in state.queued_partners().filter(|_| !lifted.is_empty()) {
        let subject = (partner, ChangeKind::Regional, (*of).into());
        queue_with(state, &mut changes, subject, |change| {
            change.lifted.extend(&lifted);
            change.lifted.sort_unstable_by(|a, b| b.cmp(a));
            change.lifted.dedup();
            change.lifted.truncate(LIFTED_BLOCKS_MAX);
        });
    }
    Ok((reply, changes))
}
