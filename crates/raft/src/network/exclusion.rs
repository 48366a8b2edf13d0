//! What members say of this node's place in the region. A node that is no longer wanted hears of it from nobody else: the
//! region's log does not reach it any more.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kms_storage::StoreId;
use tokio::sync::Notify;

use crate::type_config::NodeId;

/// How long a member's word counts. A node that is excluded hears it again all the time.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);

/// Why the region does not count this node in. The text says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    /// It was removed for good.
    #[error(
        "node {node_id} was removed from the region, and neither its id nor its disk can be reused. To \
         reuse the machine, give it a new node id, matching certificates and an empty data folder, then run \
         `kmsctl region add-node`"
    )]
    Removed {
        /// This node.
        node_id: NodeId,
    },
    /// Its disk was emptied or exchanged.
    #[error(
        "the region expects node {node_id} to have {}, but its data folder is store {found}: the disk was \
         emptied or replaced. Put the original disk back. If it is lost, remove node {node_id} from the \
         region, then add the machine with a new node id, matching certificates and an empty data folder",
        disk(expected)
    )]
    OtherDisk {
        /// This node.
        node_id: NodeId,
        /// The disk that the region knows it with, if that was told.
        expected: Option<StoreId>,
        /// The disk that it has.
        found: StoreId,
    },
}

fn disk(expected: &Option<StoreId>) -> String {
    match expected {
        Some(store_id) => format!("store {store_id}"),
        None => "another store".to_owned(),
    }
}

/// What has been heard.
#[derive(Default)]
pub(crate) struct MembershipReports {
    exclusion: Mutex<Option<(Exclusion, Instant)>>,
    /// Members whose log does not name this node yet.
    unknown_to: Mutex<BTreeSet<NodeId>>,
    unknown: Notify,
}

impl MembershipReports {
    /// Notes why this node is not wanted; says so in the log when it is news.
    pub(crate) fn exclude(&self, reason: Exclusion) {
        let mut known = lock(&self.exclusion);
        let is_new = known.as_ref().is_none_or(|(known, at)| {
            at.elapsed() >= REPORT_LIFETIME
                || std::mem::discriminant(known) != std::mem::discriminant(&reason)
        });
        if is_new {
            tracing::error!("{reason}");
        }
        match &mut *known {
            // One who does not tell the disk says no more than was known.
            Some((Exclusion::OtherDisk { .. }, at))
                if matches!(reason, Exclusion::OtherDisk { expected: None, .. }) =>
            {
                *at = Instant::now();
            }
            known => *known = Some((reason, Instant::now())),
        }
    }

    /// Why this node is not wanted, as somebody has said lately.
    pub(crate) fn exclusion(&self) -> Option<Exclusion> {
        let known = lock(&self.exclusion);
        let recent = known.as_ref().filter(|(_, at)| at.elapsed() < REPORT_LIFETIME);
        recent.map(|(reason, _)| reason.clone())
    }

    /// Notes that a member does not know this node, which has to introduce itself.
    pub(crate) fn unknown_to(&self, member: NodeId) {
        lock(&self.unknown_to).insert(member);
        self.unknown.notify_one();
    }

    /// Those who do not know this node, as soon as there are any.
    pub(crate) async fn unaware_members(&self) -> BTreeSet<NodeId> {
        loop {
            let unaware_members = std::mem::take(&mut *lock(&self.unknown_to));
            if !unaware_members.is_empty() {
                return unaware_members;
            }
            self.unknown.notified().await;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Nothing panics while it is held.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expected_store_survives_a_report_without_one() {
        let other_disk = |expected| Exclusion::OtherDisk {
            node_id: 3,
            expected,
            found: StoreId([1; 16]),
        };
        let reports = MembershipReports::default();
        assert_eq!(reports.exclusion(), None);
        reports.exclude(other_disk(Some(StoreId([2; 16]))));
        reports.exclude(other_disk(None));
        assert_eq!(reports.exclusion(), Some(other_disk(Some(StoreId([2; 16])))));
        reports.exclude(Exclusion::Removed { node_id: 3 });
        assert_eq!(reports.exclusion(), Some(Exclusion::Removed { node_id: 3 }));
    }
}
