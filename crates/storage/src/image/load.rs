//! Decides at startup whether the image is usable. See docs/internals/durability.md.

use super::journal::Journal;
use super::{ImageMeta, OnRow};
use crate::disk::DataFolder;
use crate::log::{LogMark, LogStore};

/// Reads and verifies the whole image. The error describes why it is unusable.
pub(super) fn load(
    disk: &DataFolder,
    journal: &mut Journal,
    snapshot: Option<&LogMark>,
    on_row: &mut OnRow<'_>,
) -> Result<ImageMeta, String> {
    let meta = journal.read_head()?;
    let meta = meta.ok_or("it is empty, incomplete, or in the format of another release")?;
    check_fits(&meta.applied, snapshot, disk.log())?;
    let hash = journal.read_rows(on_row)?;
    if hash != meta.state_hash {
        return Err(format!(
            "its rows hash to {hash}, but its recorded hash is {}",
            meta.state_hash
        ));
    }
    journal.close()?;
    Ok(meta)
}

/// Checks that the image's last applied entry lies between the snapshot and the end of the log, and that the
/// log has the same entry at that index.
fn check_fits(applied: &LogMark, snapshot: Option<&LogMark>, log: &LogStore) -> Result<(), String> {
    let index = applied.index;
    let purged = log.purged();
    let base = [snapshot, purged.as_ref()]
        .into_iter()
        .flatten()
        .max_by_key(|mark| mark.index);
    if let Some(base) = base {
        if index < base.index {
            return Err(format!(
                "it is at index {index}, behind the snapshot or purge point {}",
                base.index
            ));
        }
        if index == base.index {
            return check_same(applied, base);
        }
    }
    let end = log.last().map_or(0, |mark| mark.index);
    if index > end {
        return Err(format!(
            "it is at index {index}, ahead of the log, which ends at {end}"
        ));
    }
    let entries = log
        .read_blocking(index..index + 1, 0)
        .map_err(|error| error.to_string())?;
    let entry = entries
        .first()
        .ok_or_else(|| format!("the log has no entry {index}"))?;
    check_same(applied, &entry.mark())
}

fn check_same(applied: &LogMark, expected: &LogMark) -> Result<(), String> {
    if applied == expected {
        return Ok(());
    }
    Err(format!(
        "it applied a different entry at index {} (term {} instead of {})",
        applied.index, applied.term, expected.term
    ))
}
