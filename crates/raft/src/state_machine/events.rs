//! The interface through which apply records automatic key events, such as the final deletion of a key.

use futures_util::future::BoxFuture;
use kms_domain::model::key_event::KeyEvent;
use kms_domain::model::key_hierarchy::HierarchyEvent;
use kms_domain::vocabulary::Timestamp;

/// Records automatic key events at least once.
///
/// An event can only be derived while its entry is applied. The image and snapshots therefore include an
/// entry only after [`EventRecorder::record`] has returned. A node that crashes earlier applies the entry
/// again, and repeats the call.
pub trait EventRecorder: Send + Sync {
    /// Makes the events durable. Each comes with the index of its log entry. Apply waits for this call.
    fn record(&self, events: Vec<(u64, KeyEvent)>) -> BoxFuture<'_, ()>;

    /// Likewise records the milestones of wrapping key and root key rotations, each with its entry's time.
    fn record_milestones(&self, _: Vec<(u64, Timestamp, HierarchyEvent)>) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// Discards all events, for a node that has no audit trail.
pub struct DiscardEvents;

impl EventRecorder for DiscardEvents {
    fn record(&self, _: Vec<(u64, KeyEvent)>) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}
