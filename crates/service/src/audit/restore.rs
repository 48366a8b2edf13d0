//! Starts the audit trail of a node whose data is new. After a restore, the trail lists the former members, so that
//! `verify` reports their trails as lost. Any trails that are found on a surviving disk are imported.

use kms_platform::config::Config;
use kms_trail::{FormerTrails, Head, Note, Options, PlainDisk, Trail, changes_of, node_id_of, node_of};
use serde::{Deserialize, Serialize};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file in the data folder that holds a deferred start.
const DEFERRED_FILE: &str = "trail-start.json";

/// How a new trail begins.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TrailStart {
    /// The id under which the node writes from now on.
    pub writer: u64,
    /// A data folder whose trails are imported.
    pub survivor: Option<PathBuf>,
    /// The writer of a trail that is dropped, because its node never had a region that could sign it.
    pub unsigned_writer: Option<u64>,
    /// The first notes.
    pub notes: Vec<Note>,
}

impl TrailStart {
    /// Leaves the start to [`Self::resume`], for a node that is still writing its old trail.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn defer(&self, data_dir: &Path) -> io::Result<()> {
        let mut file = std::fs::File::create(data_dir.join(DEFERRED_FILE))?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()
    }

    /// Makes a deferred start, if there is one. Call this before the node opens its trail.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub async fn resume(config: &Config, now_ms: u64) -> io::Result<()> {
        let path = config.data_dir.join(DEFERRED_FILE);
        if !path.exists() {
            return Ok(());
        }
        let start: Self = serde_json::from_slice(&std::fs::read(&path)?)?;
        let outcome = start.begin(config, now_ms).await?;
        tracing::info!(outcome, "began a new audit trail");
        std::fs::remove_file(path)
    }

    /// Prepares the trail, and returns a description of the outcome for the operator. A trail that cannot be
    /// copied does not stop the start.
    ///
    /// # Errors
    /// When the new trail cannot be written.
    pub async fn begin(&self, config: &Config, now_ms: u64) -> io::Result<String> {
        let former = FormerTrails::open(&config.audit_folder())?;
        let mut outcome = Vec::from_iter(self.import(config, &former)?);

        let mut copied = Vec::new();
        for trail in former.trails() {
            copied.extend(former.head(trail)?.map(|(sequence, digest)| {
                Note::TrailCopied(Head {
                    region: config.region.to_string(),
                    node: trail,
                    sequence,
                    digest,
                })
            }));
            if node_of(trail) == trail {
                let node = node_id_of(trail);
                outcome.push(format!("The audit trail of node {node} is kept on this node."));
            }
        }
        for writer in self.former_writers().filter(|writer| former.last(*writer) == 0) {
            outcome.push(format!(
                "The audit trail of node {} is not here: `kmsctl audit verify` reports it as lost.",
                node_id_of(writer)
            ));
        }
        if let Some(archive) = &config.audit.archive {
            outcome.push(format!(
                "Once this node runs, `kmsctl region unfence --dry-run` lists the later revocations that the \
                 audit archive in {archive} has."
            ));
        }

        let trail = self.open(config, now_ms)?;
        for note in self.notes.iter().chain(&copied) {
            trail.note(note).await.map_err(io::Error::other)?;
        }
        Ok(outcome.join("\n"))
    }

    /// Returns a warning if the surviving disk's trails cannot be copied.
    fn import(&self, config: &Config, former: &FormerTrails) -> io::Result<Option<String>> {
        // A configured folder on another disk may still hold the trail of this machine's former node.
        former.import(&config.audit_folder(), self.writer)?;
        if let Some(writer) = self.unsigned_writer {
            former.remove(changes_of(writer))?;
            former.remove(writer)?;
        }

        let Some(source) = self.survivor.as_ref().map(|survivor| survivor.join("audit")) else {
            return Ok(None);
        };
        Ok(former.import(&source, self.writer).err().map(|error| {
            format!(
                "Warning: cannot copy the audit trail in {}: {error}.",
                source.display()
            )
        }))
    }

    fn former_writers(&self) -> impl Iterator<Item = u64> {
        self.notes.iter().flat_map(|note| match note {
            Note::RegionRestored { former_nodes, .. } => former_nodes.clone(),
            _ => Vec::new(),
        })
    }

    fn open(&self, config: &Config, now_ms: u64) -> io::Result<Trail> {
        Trail::open(Options {
            folder: config.audit_folder(),
            region: config.region.to_string(),
            node: self.writer,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            segment_bytes: u32::MAX,
            keep_ms: u64::MAX,
            bytes_max: u64::MAX,
            archive: None,
            known: None,
            clock: Arc::new(move || now_ms),
            agreed_time: Arc::new(|| None),
            disk: Arc::new(PlainDisk),
            lower_priority: || (),
            release_memory: || (),
            runtime: tokio::runtime::Handle::current(),
        })
        .map_err(io::Error::other)
    }
}
