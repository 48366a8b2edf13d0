//! The one way to change what a primary and its replicas have in common.

use crate::model::key::Key;
use crate::model::rows::Row;
use crate::multi_region::outbox::mark_dirty;
use crate::vocabulary::RegionName;
use crate::{Changes, Reply, State};
use std::sync::Arc;

/// Writes `key` with its shared state changed: raises the shared revision and makes every replica's outbox row dirty.
///
/// Answers the new stamp. On a key that is not multi-Region this only writes the key. The caller has checked that this copy may decide
/// ([`crate::model::multi_region::MultiRegion::decides_shared_state`]), or is itself the step that moves the role.
pub(crate) fn shared_change(state: &State, changes: &mut Changes, mut key: Key) -> Reply {
    let mut reply = Reply::Done;
    if let Some(multi_region) = &mut key.multi_region {
        multi_region.shared_revision = multi_region.shared_revision.saturating_add(1);
        // One whose replica was given up may not be paired any more.
        let must_send =
            |peer: &&RegionName| multi_region.replicas.contains_key(*peer) || state.peer(peer).is_some();
        for peer in multi_region.told().filter(must_send) {
            mark_dirty(state, changes, peer, key.name.into());
        }
        reply = Reply::SharedChanged(multi_region.stamp());
    }
    changes.put(Row::Key(Arc::new(key)));
    reply
}
