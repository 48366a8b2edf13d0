//! Loads the state at startup, from the image if it is usable and otherwise from the snapshot. openraft then
//! replays the rest of the log. See docs/internals/durability.md.

use kms_domain::State;
use kms_domain::state::StateLoader;
use kms_storage::{
    DataFolder, ImageOptions, ImageOutcome, ImageStore, ProgressLog, SnapshotStore, StorageError,
};

use super::Recovered;
use super::snapshot::{decode_membership, decode_row, finish_loading, meta_of, read_state};
use crate::type_config::{StoredMembership, log_id};

/// Loads the image or the snapshot. Blocks on disk I/O.
///
/// # Errors
/// If this version cannot read the snapshot or the stored membership. An unusable image is not an error.
pub(crate) fn recover(
    disk: &DataFolder,
    snapshots: &SnapshotStore,
    options: ImageOptions,
) -> Result<(Recovered, ImageStore), StorageError> {
    let snapshot = snapshots.current().map(|info| info.last);
    let mut loader = StateLoader::default();
    let mut progress = ProgressLog::start("loading the state image", "rows");
    let (image, outcome) = ImageStore::open(disk, snapshot.as_ref(), options, &mut |_, value| {
        loader.add(decode_row(value).map_err(|error| error.to_string())?);
        progress.advance(1);
        Ok(())
    });

    if let ImageOutcome::Usable(meta) = outcome {
        let recovered = Recovered {
            state: finish_loading(loader)?,
            hash: meta.state_hash,
            applied: Some(log_id(meta.applied.term, meta.applied.index)),
            membership: decode_membership(&meta.membership)
                .map_err(|error| StorageError::Corrupt(error.to_string()))?,
        };
        return Ok((recovered, image));
    }

    drop(loader);
    Ok((load_snapshot(snapshots)?, image))
}

/// Loads the current snapshot, or returns the empty state if there is none.
fn load_snapshot(snapshots: &SnapshotStore) -> Result<Recovered, StorageError> {
    let Some(reader) = snapshots.read_current()? else {
        return Ok(Recovered {
            state: State::default(),
            hash: Default::default(),
            applied: None,
            membership: StoredMembership::default(),
        });
    };

    let meta = meta_of(reader.info()).map_err(|error| StorageError::Corrupt(error.to_string()))?;
    let (state, hash) = read_state(reader)?;
    Ok(Recovered {
        state,
        hash,
        applied: meta.last_log_id,
        membership: meta.last_membership,
    })
}
