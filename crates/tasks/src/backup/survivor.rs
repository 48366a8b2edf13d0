//! Reads a region's state from a surviving node's data folder, including every log entry that the node
//! received.

use super::contents::{Contents, ContentsError, Origin};
use kms_crypto::SecretKey256;
use kms_crypto::seal::key_of;
use kms_crypto::wrap::RootKey;
use kms_keyring::Keyring;
use kms_keyring::seal::offline::{Search, keyring_of, seals_in, seals_of};
use kms_platform::config::Config;
use kms_raft::{FEATURE_LEVEL, Node, Replay, surviving_state};
use kms_seal::{Seal, Secret, decode_seals, encode_seals};
use kms_storage::{DataFolder, LogOptions};
use std::path::Path;

/// The subfolder of the new data folder that holds a temporary copy of the surviving one.
const COPY: &str = "survivor";

/// Reads the state in the data folder of any node of the region. It works on a copy, so the
/// folder is not modified.
///
/// # Errors
/// See [`ContentsError`].
pub async fn read_survivor(
    config: &Config,
    folder: &Path,
    secret: Option<&Secret>,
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
    let read = read(folder, &copy, config, secret).await;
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
    secret: Option<&Secret>,
) -> Result<Contents, ContentsError> {
    // Shares and root key files need no seal, so a damaged seal file does not rule out a restore.
    let found = seals_in(config, folder).list().unwrap_or_default();
    let search = Search {
        node: &seals_of(config),
        // This omits the file seals, and the results of the surviving node's tests.
        seals: decode_seals(&encode_seals(&found))?,
        wanted: None,
    };
    let unsealed = search.run(secret).await;
    let unsealed = unsealed.map_err(|problem| ContentsError::RootKey(folder.to_owned(), problem))?;
    let keyring = keyring_of(unsealed.keys)?;

    let disk = DataFolder::open_copy(folder, copy, &keyring, LogOptions::default())?;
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
    let replay = read?;
    let level = replay.state.region().map_or(0, |region| region.feature_level);
    if level > FEATURE_LEVEL {
        return Err(ContentsError::TooNew(level));
    }

    contents_of(folder, replay, &keyring, unsealed.seals)
}

/// Reads the state of a running node whose region has lost its quorum. Blocks on the disk.
///
/// # Errors
/// See [`ContentsError`].
pub fn read_own_disk(config: &Config, node: &Node, keyring: &Keyring) -> Result<Contents, ContentsError> {
    let seals = decode_seals(&encode_seals(&seals_of(config).list()?))?;
    contents_of(&config.data_dir, node.surviving_state()?, keyring, seals)
}

fn contents_of(
    folder: &Path,
    replay: Replay,
    keyring: &Keyring,
    seals: Vec<Seal>,
) -> Result<Contents, ContentsError> {
    // A folder that was in the middle of a rotation opens with two root keys. The restored region keeps one.
    let root = keyring.root_of(&replay.state);
    let root = root.map_err(|error| ContentsError::RootKey(folder.to_owned(), error.to_string()))?;
    let key = SecretKey256::copy_of(key_of(&root).expose());
    let keyring = keyring_of(
        key.map(|key| RootKey::from_parts(root.id(), key))
            .into_iter()
            .collect(),
    )?;

    Ok(Contents {
        settled: Vec::new(),
        later: Default::default(),
        replay,
        origin: Origin::Survivor(folder.to_owned()),
        keyring,
        seals,
    })
}
