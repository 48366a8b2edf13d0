//! Records what other members report about this node's membership. An excluded node no longer receives the
//! log, so their rejections are its only way to learn of the exclusion.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kms_storage::StoreId;
use tokio::sync::Notify;

use crate::type_config::NodeId;

/// How long a report stays valid. An excluded node keeps being rejected, which renews the report.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);

/// Why this node is excluded from its region. The error text says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    /// The node was permanently removed.
    #[error(
        "node {node_id} was removed from the region, and its disk cannot be reused. To add the machine again, \
         start it with an empty data folder, and run `kmsctl recover`"
    )]
    Removed {
        /// This node.
        node_id: NodeId,
    },
    /// The node's disk was emptied or replaced.
    #[error(
        "the region expects node {node_id} to have {}, but its data folder is store {found}: the disk was \
         emptied or replaced. Put the original disk back. If it is lost, run `kmsctl recover`",
        disk(expected)
    )]
    OtherDisk {
        /// This node.
        node_id: NodeId,
        /// The store that the region expects, if a member reported it.
        expected: Option<StoreId>,
        /// The store that this node has.
        found: StoreId,
    },
}

fn disk(expected: &Option<StoreId>) -> String {
    match expected {
        Some(store_id) => format!("store {store_id}"),
        None => "another store".to_owned(),
    }
}

/// Other members' reports about this node.
#[derive(Default)]
pub(crate) struct MembershipReports {
    exclusion: Mutex<Option<(Exclusion, Instant)>>,
    /// Members whose log does not contain this node yet.
    unknown_to: Mutex<BTreeSet<NodeId>>,
    unknown: Notify,
}

impl MembershipReports {
    /// Records why this node is excluded, and logs the reason if it is new.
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
            // Keep the earlier report, which may name the expected store.
            Some((Exclusion::OtherDisk { .. }, at))
                if matches!(reason, Exclusion::OtherDisk { expected: None, .. }) =>
            {
                *at = Instant::now();
            }
            known => *known = Some((reason, Instant::now())),
        }
    }

    /// Returns the reason for the exclusion, if one was reported within [`REPORT_LIFETIME`].
    pub(crate) fn exclusion(&self) -> Option<Exclusion> {
        let known = lock(&self.exclusion);
        let recent = known.as_ref().filter(|(_, at)| at.elapsed() < REPORT_LIFETIME);
        recent.map(|(reason, _)| reason.clone())
    }

    /// Records that `member` does not know this node, which must then introduce itself.
    pub(crate) fn unknown_to(&self, member: NodeId) {
        lock(&self.unknown_to).insert(member);
        self.unknown.notify_one();
    }

    /// Waits until some members do not know this node, then removes and returns them.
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
    // No code panics while holding the lock.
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
