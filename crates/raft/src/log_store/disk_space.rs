//! What a leader knows of the disks under the others' logs: they tell it with every answer to its heartbeats and entries.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kms_proto::internal::raft::v1 as pb;
use kms_storage::{LogStore, Writable};

use crate::type_config::NodeId;

/// The time between two tries to give up the lead.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(5);

/// What this node's peers have said last of their disks.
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

    /// Notes what a peer says; nothing means that it has space.
    pub(crate) fn record(&self, from: NodeId, disk: Option<pb::FullDisk>) {
        self.lock().disks.insert(from, (Instant::now(), disk));
    }

    /// What was said within this time. A node that is silent is not among them.
    pub(crate) fn responded_within(&self, time: Duration) -> BTreeMap<NodeId, Option<pb::FullDisk>> {
        let mut reports = self.lock();
        reports.disks.retain(|_, (at, _)| at.elapsed() < time);
        let disks = reports.disks.iter();
        disks.map(|(id, (_, disk))| (*id, disk.clone())).collect()
    }

    /// Whether it is time to try to give up the lead, which counts as tried then.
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

/// What this node says of its own disk.
pub(crate) fn full_disk(log: &LogStore) -> Option<pb::FullDisk> {
    let writable = log.writable();
    (writable < Writable::Everything).then(|| pb::FullDisk {
        folder: log.folder().display().to_string(),
        takes_nothing: writable < Writable::KeptAside,
    })
}
