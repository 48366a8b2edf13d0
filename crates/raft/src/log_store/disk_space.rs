//! Tracks the followers' disk space on the leader. Followers report it in every AppendEntries response.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kms_proto::internal::raft::v1 as pb;
use kms_storage::{LogStore, Writable};

use crate::type_config::NodeId;

/// Minimum time between two attempts to transfer leadership because of a full disk.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(5);

/// The latest disk space report from each peer.
#[derive(Default)]
pub(crate) struct PeerDisks {
    reports: Mutex<Reports>,
}

#[derive(Default)]
struct Reports {
    disks: BTreeMap<NodeId, (Instant, Option<pb::FullDisk>)>,
    last_transfer_attempt: Option<Instant>,
}

impl PeerDisks {
    fn lock(&self) -> MutexGuard<'_, Reports> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a peer's report. `None` means that the peer has free space.
    pub(crate) fn record(&self, from: NodeId, disk: Option<pb::FullDisk>) {
        self.lock().disks.insert(from, (Instant::now(), disk));
    }

    /// Returns the reports that are newer than `time`, and discards the others.
    pub(crate) fn responded_within(&self, time: Duration) -> BTreeMap<NodeId, Option<pb::FullDisk>> {
        let mut reports = self.lock();
        reports.disks.retain(|_, (at, _)| at.elapsed() < time);
        let disks = reports.disks.iter();
        disks.map(|(id, (_, disk))| (*id, disk.clone())).collect()
    }

    /// Whether `TRANSFER_INTERVAL` has passed since the last attempt to transfer leadership, if there was
    /// one. Returning `true` counts as an attempt.
    pub(crate) fn begin_transfer_attempt(&self) -> bool {
        let mut reports = self.lock();
        let due = reports
            .last_transfer_attempt
            .is_none_or(|last| last.elapsed() >= TRANSFER_INTERVAL);
        if due {
            reports.last_transfer_attempt = Some(Instant::now());
        }
        due
    }
}

/// Returns this node's disk space report, or `None` if it has free space.
pub(crate) fn full_disk(log: &LogStore) -> Option<pb::FullDisk> {
    let writable = log.writable();
    (writable < Writable::Everything).then(|| pb::FullDisk {
        folder: log.folder().display().to_string(),
        refuses_proposals: writable < Writable::Removals,
        refuses_large_policies: writable < Writable::Revocations,
        refuses_policies: writable < Writable::SmallRevocations,
    })
}
