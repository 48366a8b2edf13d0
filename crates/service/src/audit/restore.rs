//! Starts the audit trail of a restored node. The new trail lists the former members, so that `verify`
//! reports their trails as lost, and imports any trails found on a surviving disk.

use kms_platform::config::Config;
use kms_trail::{FormerTrails, Head, Hex, Note, Options, PlainDisk, Trail, node_of};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Prepares the trail, and returns a description of the outcome for the operator. A trail that cannot be
/// copied does not stop the restore.
///
/// # Errors
/// When the new trail cannot be written.
pub async fn begin_after_restore(
    config: &Config,
    survivor: Option<&Path>,
    (former_nodes, former_key): (Vec<u64>, [u8; 32]),
    log_index: u64,
    now_ms: u64,
) -> io::Result<String> {
    let folder = config.audit_folder();
    let former = FormerTrails::open(&folder)?;
    // A configured folder on another disk may still hold the trail of this machine's former node.
    former.import(&folder, config.node_id)?;
    let mut outcome = Vec::new();
    if let Some(source) = survivor.map(|survivor| survivor.join("audit"))
        && let Err(error) = former.import(&source, config.node_id)
    {
        outcome.push(format!(
            "Warning: cannot copy the audit trail in {}: {error}.",
            source.display()
        ));
    }
    let mut notes = vec![Note::RegionRestored {
        former_nodes: former_nodes.clone(),
        former_key: Hex(former_key),
        log_index: Some(log_index),
    }];
    for trail in former.trails() {
        notes.extend(former.head(trail)?.map(|(sequence, digest)| {
            Note::TrailCopied(Head {
                region: config.region.to_string(),
                node: trail,
                sequence,
                digest,
            })
        }));
        if node_of(trail) == trail {
            outcome.push(format!("The audit trail of node {trail} is kept on this node."));
        }
    }
    for node in former_nodes.iter().filter(|node| former.last(**node) == 0) {
        outcome.push(format!(
            "The audit trail of node {node} is not here: `kmsctl audit verify` reports it as lost."
        ));
    }
    if let Some(archive) = &config.audit.archive {
        outcome.push(format!(
            "Once this node runs, `kmsctl region unfence --dry-run` lists the later revocations that the \
             audit archive in {archive} has."
        ));
    }
    let trail = Trail::open(Options {
        folder,
        region: config.region.to_string(),
        node: config.node_id,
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
    });
    let trail = trail.map_err(io::Error::other)?;
    for note in &notes {
        trail.note(note).await.map_err(io::Error::other)?;
    }
    Ok(outcome.join("\n"))
}
