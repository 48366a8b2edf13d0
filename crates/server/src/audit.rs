//! The node's audit trail. The outcome of each call is durable before the response is sent.
//!
//! The `kms-trail` crate stores the trail. This module connects it to the server:
//!
//! | Subject | Files |
//! |---|---|
//! | Building the record of a call | `recording.rs`, `identity.rs`, `payload.rs`, `decisions.rs` |
//! | Signing the trail, and witnessing other trails | `checkpoints.rs` |
//! | Searching and reading across the region's nodes | `search.rs`, `peers.rs` |
//! | Size limits of a record | `size.rs` |
//! | Automatic key events | `automatic.rs` |
//! | Trails of former nodes | `copying.rs`, `restore.rs` |

mod automatic;
mod checkpoints;
mod copying;
mod decisions;
mod identity;
mod payload;
mod peers;
mod recording;
mod restore;
mod search;
mod size;

pub(crate) use decisions::reasons;
pub(crate) use payload::{AuditPayload, Unaudited};
pub(crate) use peers::TrailService;
pub(crate) use restore::begin_after_restore;
pub(crate) use search::Position;

use crate::clock::Clock;
use crate::config::{Config, Mode};
use crate::keyring::Keyring;
use crate::node::NodeError;
use crate::tls::NodeDialler;
use checkpoints::Heads;
use kms_raft::Node;
use kms_storage::{DataFolder, DiskCalls, DiskSpace, KeptRoom};
use kms_trail::{Archive, Digest, Disk, Options, Trail, TrailStatus};
use peers::Peers;
use serde_json::value::RawValue;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// The size of a segment, unless the trail's size limit requires smaller ones.
const SEGMENT_BYTES: u64 = 32 << 20;

/// The minimum number of segments that must fit within the trail's size limit.
const SEGMENTS_MIN: u64 = 8;

const DAY_MS: u64 = 24 * 3_600 * 1_000;

/// The message logged when the trail starts to use its reserved space.
const DISK_FULL_MESSAGE: &str = "the disk is full: the audit trail is using its reserved space, and \
                                 the node will refuse all requests when that runs out";

/// This node's audit trail, and everything needed to build, sign and search its records.
pub(crate) struct Audit {
    trail: Trail,
    archive: Archive,
    copies: Mutex<copying::Copies>,
    keep_ms: u64,
    /// When the trail was opened, in milliseconds since the Unix epoch.
    opened_ms: u64,
    /// Held while signing, so that checkpoints are written in order.
    signing: tokio::sync::Mutex<()>,
    reserve: Arc<KeptRoom>,
    node: Node,
    disk: Arc<DataFolder>,
    clock: Clock,
    keyring: Arc<Keyring>,
    cluster: String,
    region: String,
    heads: Mutex<Heads>,
    peers: Peers,
    /// Calls with this request id are not recorded, so that benchmarks can measure the cost of auditing. It
    /// is set only with the `unrecorded` feature and in development mode.
    unrecorded: Option<String>,
}

/// Writes the trail's files, using the reserved space when the disk is full.
#[derive(Debug)]
struct TrailDisk(Arc<KeptRoom>);

impl Disk for TrailDisk {
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write(file, bytes, offset)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        self.0.sync(file)
    }
}

impl Audit {
    /// Opens or creates the node's trail. Blocks while it reads the newest files.
    pub(crate) fn open(
        config: &Config,
        disk: Arc<DataFolder>,
        (node, dialler): (Node, NodeDialler),
        keyring: Arc<Keyring>,
        clock: Clock,
        calls: impl FnOnce(&Path) -> Arc<dyn DiskCalls>,
    ) -> Result<Self, NodeError> {
        let folder = folder_of(config);
        let unusable = |error: &dyn std::fmt::Display| NodeError::Audit(error.to_string());
        let created = std::fs::create_dir_all(&folder);
        created.map_err(|error| unusable(&format!("cannot create {}: {error}", folder.display())))?;
        let bytes_max = match config.audit.size_max_mib {
            Some(mib) => mib << 20,
            None => file_system_bytes(&folder) / 2,
        };
        let reserve_bytes = (config.audit.reserve_mib << 20).min(bytes_max / SEGMENTS_MIN);
        let reserve = KeptRoom::open(&folder, reserve_bytes, calls(&folder), DISK_FULL_MESSAGE)?;
        let reserve = Arc::new(reserve);
        let archive = Archive::open(&folder);
        let archive =
            archive.map_err(|error| unusable(&format!("cannot read {}: {error}", folder.display())))?;
        let (local, agreed, opened_ms) = (clock.clone(), clock.clone(), clock.now().0);
        let options = Options {
            folder,
            region: config.region.to_string(),
            node: config.node_id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            segment_bytes: u32::try_from(SEGMENT_BYTES.min(bytes_max / SEGMENTS_MIN)).unwrap_or(u32::MAX),
            keep_ms: u64::from(config.audit.keep_days) * DAY_MS,
            bytes_max,
            known: disk
                .trail_head()?
                .map(|(sequence, digest)| (sequence, Digest(digest))),
            clock: Arc::new(move || local.now().0),
            agreed_time: Arc::new(move || Some(agreed.region()?.0)),
            disk: Arc::new(TrailDisk(Arc::clone(&reserve))),
            lower_priority: lower_thread_priority,
            runtime: tokio::runtime::Handle::current(),
        };
        Ok(Self {
            archive,
            copies: Mutex::default(),
            keep_ms: options.keep_ms,
            opened_ms,
            signing: tokio::sync::Mutex::default(),
            trail: Trail::open(options).map_err(|error| unusable(&error))?,
            reserve,
            node,
            disk,
            clock,
            keyring,
            cluster: config.cluster.clone(),
            region: config.region.to_string(),
            heads: Mutex::default(),
            peers: Peers::new(dialler),
            unrecorded: (cfg!(feature = "unrecorded") && config.mode == Mode::Development)
                .then(|| std::env::var("CONCORD_UNRECORDED_REQUEST_ID").ok())
                .flatten(),
        })
    }

    /// Returns the trail's size, head and current problem.
    pub(crate) fn status(&self) -> TrailStatus {
        self.trail.status()
    }

    /// Returns the free and reserved space on the trail's disk.
    pub(crate) fn space(&self) -> DiskSpace {
        self.reserve.space()
    }

    /// Limits parameters or a response to `bytes_max`, or to less while the disk is full.
    fn shortened(&self, json: Option<&RawValue>, bytes_max: usize) -> Option<Box<RawValue>> {
        let json = json?;
        match json.get().len() > size::FULL_DISK_BYTES_MAX && self.reserve.is_short() {
            true => size::shorten(json, size::FULL_DISK_BYTES_MAX, "the disk is full"),
            false => size::shorten(json, bytes_max, "too large"),
        }
    }

    fn is_member(&self, node: u64) -> bool {
        let members = self.node.status().members;
        members.iter().any(|member| member.node_id == node)
    }

    /// Returns the reason why the trail cannot be written, if any. The node refuses calls in that case.
    pub(crate) fn problem(&self) -> Option<String> {
        let problem = self.trail.problem()?;
        Some(format!("the audit trail cannot be written: {problem}"))
    }
}

fn folder_of(config: &Config) -> PathBuf {
    let configured = config.audit.folder.clone();
    configured.unwrap_or_else(|| config.data_dir.join("audit"))
}

/// Returns the size of the file system that holds `folder`, or `u64::MAX` if it is unknown.
fn file_system_bytes(folder: &Path) -> u64 {
    let found = nix::sys::statvfs::statvfs(folder);
    found.map_or(u64::MAX, |found| {
        found.blocks().saturating_mul(found.fragment_size())
    })
}

/// Lowers the priority of the trail's maintenance thread. On Linux, nice(2) affects only the calling thread.
fn lower_thread_priority() {
    if let Err(error) = rustix::process::nice(15) {
        tracing::debug!(%error, "cannot lower the priority of audit trail maintenance");
    }
}
