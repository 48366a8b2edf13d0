//! The node's audit trail. The outcome of each call is durable before the response is sent.
//!
//! The `kms-trail` crate stores the trail. This module connects it to the server:
//!
//! | Subject | Files |
//! |---|---|
//! | Opening the trail | `files.rs` |
//! | Building the record of a call | `recording.rs`, `identity.rs`, `payload.rs`, `decisions.rs` |
//! | Calls that are forwarded to another region | `recording/forwarded.rs` |
//! | Signing the trail, and witnessing other trails | `checkpoints.rs` |
//! | Searching the nodes, the archive and the stand-ins, and reading trails | `search.rs`, `peers.rs` |
//! | Size limits of a record | `size.rs` |
//! | Calls that a full disk still admits | `rationing.rs` |
//! | Automatic key events | `automatic.rs` |
//! | Calls to a sealed node | `unsealing.rs` |
//! | Trails of former nodes | `copying.rs`, `restore.rs` |
//! | Uploading to the audit archive | `archive.rs` |
//! | What the archive shows that a restore lacks | `later_material.rs`, `later_revocations.rs` |

mod archive;
mod automatic;
mod checkpoints;
mod copying;
mod decisions;
mod files;
mod identity;
mod later_material;
mod later_revocations;
mod payload;
mod peers;
mod rationing;
mod recording;
mod rehearsals;
mod restore;
mod search;
mod size;
mod unsealing;

pub use decisions::reasons;
pub use files::{TrailFiles, TrailOpenError};
pub use later_material::{LaterMaterial, later_material};
pub use later_revocations::{LogEnd, later_revocations};
pub use payload::{AuditPayload, Unaudited, non_empty_json};
pub use peers::TrailService;
pub use recording::HeldRecords;
pub(crate) use recording::Recording;
pub use rehearsals::{Rehearsal, Rehearsed};
pub use restore::TrailStart;
pub use search::{Gap, Position, Reach};
pub use unsealing::SealedCalls;

use checkpoints::Heads;
use kms_keyring::Keyring;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::tls::NodeDialler;
use kms_raft::{MemberStatus, Node};
use kms_storage::{DataFolder, DiskMonitor, DiskSpace, ReservedSpace, Writable};
use kms_trail::{Entry, FormerTrails, Query, Term, Trail, TrailStatus, WriteError, writer_id};
use peers::Peers;
use rationing::{RATIONED, Rations};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How often a call that waits for its record checks whether the disk hangs.
const HANG_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// This node's audit trail, and everything needed to build, sign and search its records.
pub struct Audit {
    trail: Arc<Trail>,
    archiver: Option<archive::Archiver>,
    archive_searches: search::ArchiveSearches,
    former: FormerTrails,
    copies: Mutex<copying::Copies>,
    keep_ms: u64,
    /// Held while signing, so that checkpoints are written in order.
    signing: tokio::sync::Mutex<()>,
    reserve: Arc<ReservedSpace>,
    rations: Rations,
    monitor: Arc<DiskMonitor>,
    node: Node,
    disk: Arc<DataFolder>,
    clock: Clock,
    keyring: Arc<Keyring>,
    cluster: String,
    region: String,
    heads: Mutex<Heads>,
    peers: Peers,
}

impl Audit {
    /// Connects an open trail to the running node.
    pub fn new(
        config: &Config,
        files: TrailFiles,
        disk: Arc<DataFolder>,
        (node, dialler): (Node, NodeDialler),
        keyring: Arc<Keyring>,
        clock: Clock,
    ) -> Self {
        Self {
            archiver: (files.archive).map(|stored| archive::Archiver::new(config, stored, &files.trail)),
            archive_searches: search::ArchiveSearches::default(),
            former: files.former,
            copies: Mutex::default(),
            keep_ms: files.keep_ms,
            signing: tokio::sync::Mutex::default(),
            trail: files.trail,
            reserve: files.reserve,
            rations: Rations::default(),
            monitor: files.monitor,
            node,
            disk,
            clock,
            keyring,
            cluster: config.cluster.clone(),
            region: config.region.to_string(),
            heads: Mutex::default(),
            peers: Peers::new(dialler),
        }
    }

    /// Enables the trail's journal once the node can no longer be rolled back to a release that does not read it.
    async fn enable_journal(&self) {
        self.node.await_floor().await;
        self.trail.enable_journal();
    }

    /// Returns the trail's size, head and current problem.
    pub fn status(&self) -> TrailStatus {
        let mut status = self.trail.status();
        status.problem = status
            .problem
            .or_else(|| self.monitor.problem())
            .or_else(|| self.problem());
        status
    }

    /// Writes the records of a call, and waits until they are durable or the disk hangs. In the latter case
    /// they stay queued, and are written when the disk recovers.
    async fn write(&self, entries: impl IntoIterator<Item = Entry>) -> Result<(), WriteError> {
        let mut writing = pin!(self.trail.write_all(entries));
        loop {
            if let Ok(written) = tokio::time::timeout(HANG_CHECK_INTERVAL, &mut writing).await {
                return written;
            }
            if let Some(problem) = self.monitor.problem() {
                return Err(WriteError::Hung(problem));
            }
        }
    }

    /// Returns the free and reserved space on the trail's disk.
    pub fn space(&self) -> DiskSpace {
        self.reserve.space()
    }

    /// Limits parameters or a response to `bytes_max`, or to less while the disk is full.
    fn shortened<'j>(&self, json: Option<&'j RawValue>, bytes_max: usize) -> Option<Cow<'j, RawValue>> {
        let json = json?;
        if json.get().len() > size::FULL_DISK_BYTES_MAX && self.reserve.writable() < Writable::Everything {
            size::shorten(json, size::FULL_DISK_BYTES_MAX, "the disk is full")
        } else {
            size::shorten(json, bytes_max, "too large")
        }
    }

    /// The id under which this node writes its trail. The other methods take such ids for nodes.
    pub fn writer(&self) -> u64 {
        writer_id(self.node.node_id(), self.disk.generation())
    }

    /// The region's members, each with the id under which it writes.
    fn members(&self) -> impl Iterator<Item = (u64, MemberStatus)> {
        let members = self.node.status().members.into_iter();
        members.map(|member| (writer_id(member.node_id, member.generation), member))
    }

    fn is_member(&self, node: u64) -> bool {
        self.members().any(|(writer, _)| writer == node)
    }

    /// Whether a region has ever signed this node's trail. Blocks on the disk.
    ///
    /// # Errors
    /// When the trail cannot be read.
    pub fn is_signed(&self) -> std::io::Result<bool> {
        let checkpoints = self.trail.search(&Query {
            terms: vec![Term::Name("Checkpoint")],
            from_ms: 0,
            to_ms: u64::MAX,
            before: u64::MAX,
            limit: 1,
            bytes_max: usize::MAX,
        })?;
        Ok(!checkpoints.is_empty())
    }

    /// Returns the reason why the trail cannot be written, if any. The node refuses calls in that case.
    pub fn problem(&self) -> Option<String> {
        let rationed = || Rations::apply_at(self.reserve.writable()).then(|| RATIONED.to_owned());
        let problem = self.trail.problem().or_else(rationed)?;
        Some(format!("the audit trail cannot be written: {problem}"))
    }
}
