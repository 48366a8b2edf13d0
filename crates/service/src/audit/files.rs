//! Opens the audit trail. This happens before Raft starts, because replaying the log can record events.

use super::automatic::KeyEventRecorder;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::file_system;
use kms_raft::EventRecorder;
use kms_storage::{DataFolder, DiskCalls, DiskMonitor, ReservedSpace, WriteTimer};
use kms_trail::archive::StoredArchive;
use kms_trail::{Digest, Disk, FormerTrails, Options, Trail, writer_id};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The size of a segment, unless the trail's size limit requires smaller ones.
const SEGMENT_BYTES: u64 = 32 << 20;

/// The minimum number of segments that must fit within the trail's size limit.
const SEGMENTS_MIN: u64 = 8;

const DAY_MS: u64 = 24 * 3_600 * 1_000;

/// The message logged when the trail starts to use its reserved space.
const DISK_FULL_MESSAGE: &str = "the disk is full: the audit trail is using its reserved space, and \
                                 the node will accept only revocations once half of it is used";

/// The reason why the audit trail cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum TrailOpenError {
    /// The trail's folder, its files or its archive cannot be used.
    #[error("{0}")]
    Unusable(String),
    /// The reserved space or the data folder cannot be used.
    #[error(transparent)]
    Storage(#[from] kms_storage::StorageError),
}

/// The node's open trail, its reserved space, its archive, and the trails of former nodes.
pub struct TrailFiles {
    pub(super) trail: Arc<Trail>,
    pub(super) archive: Option<StoredArchive>,
    pub(super) former: FormerTrails,
    pub(super) reserve: Arc<ReservedSpace>,
    /// Detects when the trail's disk hangs.
    pub monitor: Arc<DiskMonitor>,
    pub(super) keep_ms: u64,
}

impl TrailFiles {
    /// Opens or creates the node's trail. Blocks while it reads the newest files.
    pub fn open(
        config: &Config,
        disk: &DataFolder,
        clock: &Clock,
        calls: impl FnOnce(&Path) -> Arc<dyn DiskCalls>,
    ) -> Result<Self, TrailOpenError> {
        let folder = config.audit_folder();
        let unusable = |error: &dyn std::fmt::Display| TrailOpenError::Unusable(error.to_string());
        let created = std::fs::create_dir_all(&folder);
        created.map_err(|error| unusable(&format!("cannot create {}: {error}", folder.display())))?;

        let bytes_max = match config.audit.size_max_mib {
            Some(mib) => mib << 20,
            None => default_bytes_max(&folder),
        };
        let reserve_bytes = (config.audit.reserve_mib << 20).min(bytes_max / SEGMENTS_MIN);
        let reserve = ReservedSpace::open(&folder, reserve_bytes, calls(&folder), DISK_FULL_MESSAGE)?;
        let reserve = Arc::new(reserve);

        let timer = Arc::<WriteTimer>::default();
        let monitor = Arc::new(DiskMonitor::start(&folder, Arc::clone(&timer))?);
        let former = FormerTrails::open(&folder);
        let former =
            former.map_err(|error| unusable(&format!("cannot read {}: {error}", folder.display())))?;
        let archive = super::archive::configured(config).map_err(|error| unusable(&error))?;

        let local = clock.clone();
        let agreed = clock.clone();
        let options = Options {
            folder,
            region: config.region.to_string(),
            node: writer_id(config.node_id, disk.generation()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            segment_bytes: u32::try_from(SEGMENT_BYTES.min(bytes_max / SEGMENTS_MIN)).unwrap_or(u32::MAX),
            keep_ms: u64::from(config.audit.keep_days) * DAY_MS,
            bytes_max,
            archive: archive.as_ref().map(|archive| archive.location().to_string()),
            known: disk
                .trail_head()?
                .map(|(sequence, digest)| (sequence, Digest(digest))),
            clock: Arc::new(move || local.now().0),
            agreed_time: Arc::new(move || Some(agreed.confirmed()?.0)),
            disk: Arc::new(TrailDisk {
                reserve: Arc::clone(&reserve),
                timer,
            }),
            lower_priority: lower_thread_priority,
            release_memory: kms_platform::memory::release_unused,
            runtime: tokio::runtime::Handle::current(),
        };

        Ok(Self {
            archive,
            former,
            reserve,
            monitor,
            keep_ms: options.keep_ms,
            trail: Arc::new(Trail::open(options).map_err(|error| unusable(&error))?),
        })
    }

    /// Returns the recorder of automatic key events. Call this before Raft starts.
    pub fn event_recorder(&self, config: &Config, disk: &DataFolder) -> Arc<dyn EventRecorder> {
        Arc::new(KeyEventRecorder {
            trail: Arc::clone(&self.trail),
            region: config.region.to_string(),
            last_index_at_start: disk.log().last().map(|last| last.index),
        })
    }
}

/// Writes the trail's files, using the reserved space when the disk is full.
#[derive(Debug)]
struct TrailDisk {
    reserve: Arc<ReservedSpace>,
    timer: Arc<WriteTimer>,
}

impl Disk for TrailDisk {
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.timer.time(|| self.reserve.write(file, bytes, offset))
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        self.timer.time(|| self.reserve.sync(file))
    }
}

/// Returns half of the file system that holds `folder`, or no limit if its size is unknown.
fn default_bytes_max(folder: &Path) -> u64 {
    let Ok(Some(capacity)) = file_system::capacity(folder) else {
        tracing::warn!(
            folder = %folder.display(),
            "the audit trail has no size limit, because its file system reports no size; set audit.size_max_mib"
        );
        return u64::MAX;
    };
    capacity.total_bytes / 2
}

/// Lowers the priority of the trail's maintenance thread. On Linux, nice(2) affects only the calling thread.
fn lower_thread_priority() {
    if let Err(error) = rustix::process::nice(15) {
        tracing::debug!(%error, "cannot lower the priority of audit trail maintenance");
    }
}
