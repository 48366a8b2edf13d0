//! What a node's disk holds that is left of a region: all that had reached it.

use super::contents::{Contents, ContentsError, verify_secrets};
use crate::config::Config;
use crate::keyring::Keyring;
use crate::node::open_copy_of_disk;
use kms_raft::{FEATURE_LEVEL, surviving_state};
use std::path::Path;

/// Where the disk is copied to, in the data folder that is to have its state.
const COPY: &str = "survivor";

/// Reads the data folder of any node of the region, and opens everything in it. The folder stays as it is.
pub(super) async fn read_survivor(
    folder: &Path,
    config: &Config,
    keyring: &Keyring,
) -> Result<Contents, ContentsError> {
    let real = |path: &Path| path.canonicalize().ok();
    let both = real(folder).zip(real(&config.data_dir));
    if both.is_some_and(|(from, to)| from.starts_with(&to) || to.starts_with(&from)) {
        return Err(ContentsError::Refused(
            "data_dir and the surviving node's folder must be separate, and neither may contain the other: \
             a restore never changes the surviving folder"
                .to_owned(),
        ));
    }
    let copy = config.data_dir.join(COPY);
    let read = read(folder, &copy, config, keyring).await;
    if copy.exists() {
        let removed = std::fs::remove_dir_all(&copy);
        removed.map_err(|error| ContentsError::File(copy, error))?;
    }
    read
}

async fn read(
    folder: &Path,
    copy: &Path,
    config: &Config,
    keyring: &Keyring,
) -> Result<Contents, ContentsError> {
    let disk = open_copy_of_disk(folder, copy, keyring)?;
    let owner = disk.identity();
    if (&owner.cluster, owner.region.as_str()) != (&config.cluster, config.region.as_str()) {
        return Err(ContentsError::OtherRegion {
            found: owner.region.clone(),
            cluster: owner.cluster.clone(),
            expected: config.region.clone(),
        });
    }
    let reading = tokio::task::spawn_blocking(move || surviving_state(&disk));
    let read = reading
        .await
        .map_err(|error| ContentsError::Refused(error.to_string()))?;
    let (state, log_index, members) = read?;
    let level = state.region().map_or(0, |region| region.feature_level);
    if level > FEATURE_LEVEL {
        return Err(ContentsError::TooNew(level));
    }
    verify_secrets(&state, keyring)?;
    Ok(Contents {
        log_index,
        state,
        members: members.to_vec(),
    })
}
