//! The single function through which a primary changes a key's shared state.

use crate::model::key::Key;
use crate::model::rows::Row;
use crate::multi_region::outbox::mark_dirty;
use crate::vocabulary::RegionName;
use crate::{Changes, Reply, State};
use std::sync::Arc;

/// Writes `key` with an incremented shared revision, and queues it for every replica. Returns the new stamp
/// as a reply. A key that is not multi-Region is only written. A pending disable of a linked key becomes part
/// of the change.
///
/// The caller must have checked that this copy may change shared state, unless it is itself moving the
/// primary role.
pub(crate) fn shared_change(state: &State, changes: &mut Changes, mut key: Key) -> Reply {
    let mut reply = Reply::Done;
    let decides = state.is_active_primary(&key);
    if let Some(link) = key.link_mut().filter(|link| decides && link.is_disable_pending) {
        link.enabled = false;
        link.is_disable_pending = false;
    }
    if let Some(multi_region) = &mut key.multi_region {
        multi_region.shared_revision = multi_region.shared_revision.saturating_add(1);
        // The region of an abandoned replica may no longer be paired.
        let must_send =
            |peer: &&RegionName| multi_region.replicas.contains_key(peer) || state.peer(peer).is_some();
        for peer in multi_region.record_recipients().filter(must_send) {
            mark_dirty(state, changes, peer, key.name.into());
        }
        reply = Reply::SharedChanged(multi_region.stamp());
    }
    changes.put(Row::Key(Arc::new(key)));
    reply
}
