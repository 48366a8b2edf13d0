//! Reads a backup with the region's root key, and verifies every frame, row and wrapped secret in it.

use crate::errors::OperationError;
use crate::keyring::Keyring;
use crate::seal::SealError;
use kms_backup::{Damage, Reader, rows};
use kms_crypto::CryptoError;
use kms_crypto::wrap::{BackupId, BackupKey};
use kms_domain::State;
use kms_domain::vocabulary::RegionName;
use kms_raft::{FEATURE_LEVEL, decode_row, state_hash};
use kms_storage::StorageError;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

/// The data that a region is restored from.
pub struct Contents {
    /// The index of the last log entry that the state includes.
    pub(super) log_index: u64,
    /// The region's state.
    pub state: State,
    /// The region's Raft membership, encoded.
    pub(super) members: Vec<u8>,
}

/// The reason why a backup or a surviving data folder cannot be read or restored.
#[derive(Debug, thiserror::Error)]
pub enum ContentsError {
    /// A file or folder cannot be accessed.
    #[error("{0}: {1}")]
    File(PathBuf, std::io::Error),
    /// The backup file is damaged.
    #[error("{0}: {1}")]
    Damaged(PathBuf, Damage),
    /// The data belongs to another region or cluster.
    #[error("it belongs to region {found} of cluster {cluster}, but the configuration is for {expected}")]
    OtherRegion {
        /// The region that the data belongs to.
        found: String,
        /// The cluster that the data belongs to.
        cluster: String,
        /// The configuration's region.
        expected: RegionName,
    },
    /// The backup was created with a different root key.
    #[error(
        "cannot decrypt the backup with this root key: use the one that the region had at the time ({0})"
    )]
    RootKey(CryptoError),
    /// The data needs a feature level that this version does not support.
    #[error("it needs feature level {0}, but this kmsd supports up to {FEATURE_LEVEL}: use a newer version")]
    TooNew(u32),
    /// The contents do not form a valid state.
    #[error("its contents are inconsistent: {0}")]
    Inconsistent(String),
    /// A wrapped secret cannot be decrypted.
    #[error("cannot decrypt {0}: {1}")]
    Wrapped(String, OperationError),
    /// The root key cannot be loaded.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// A data folder cannot be read or written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Any other failure, described by the message.
    #[error("{0}")]
    Refused(String),
}

impl From<CryptoError> for ContentsError {
    fn from(error: CryptoError) -> Self {
        Self::Refused(error.to_string())
    }
}

/// Reads and fully verifies a backup of the given cluster and region.
///
/// # Errors
/// See [`ContentsError`].
pub fn read(
    path: &Path,
    cluster: &str,
    region: &RegionName,
    keyring: &Keyring,
) -> Result<Contents, ContentsError> {
    let file = File::open(path).map_err(|error| ContentsError::File(path.to_owned(), error))?;
    let damaged = |damage| ContentsError::Damaged(path.to_owned(), damage);
    let mut reader = Reader::open(BufReader::new(file)).map_err(damaged)?;
    let head = reader.head().clone();
    if (head.cluster.as_str(), head.region.as_str()) != (cluster, region.as_str()) {
        return Err(ContentsError::OtherRegion {
            found: head.region,
            cluster: head.cluster,
            expected: region.clone(),
        });
    }
    if head.feature_level > FEATURE_LEVEL {
        return Err(ContentsError::TooNew(head.feature_level));
    }
    let inconsistent = |what: &str| ContentsError::Inconsistent(what.to_owned());
    let id: BackupId = head
        .id
        .as_slice()
        .try_into()
        .map_err(|_| inconsistent("the backup id is malformed"))?;
    let key = BackupKey::unwrap(keyring.root(), cluster, region, id, &head.wrapped_key)
        .map_err(ContentsError::RootKey)?;
    let (mut members, mut found) = (None, Vec::new());
    while let Some((number, encrypted)) = reader.next_frame().map_err(damaged)? {
        let frame = key
            .decrypt(number, &encrypted)
            .map_err(|_| ContentsError::Inconsistent(format!("cannot decrypt frame {number}")))?;
        if members.is_none() {
            members = Some(frame.expose().to_vec());
            continue;
        }
        for row in rows(frame.expose()) {
            let row = row.ok_or_else(|| inconsistent("a row is truncated"))?;
            found.push(decode_row(row).map_err(|error| ContentsError::Inconsistent(error.to_string()))?);
        }
    }
    let state = State::from_rows(found);
    if state_hash(&state).to_bytes() != head.state_hash[..] {
        return Err(inconsistent("the rows do not match the state hash in the header"));
    }
    // The reader verified the signature with the key in the header. That proves something only if it is the
    // region's key.
    let signer = state
        .region()
        .map(|region| (region.incarnation.0.as_slice(), region.signing_public.as_slice()));
    if signer != Some((&head.incarnation, &head.signing_public)) {
        return Err(inconsistent("it is not signed by its region's key"));
    }
    verify_secrets(&state, keyring)?;
    Ok(Contents {
        log_index: head.log_index,
        state,
        members: members.ok_or_else(|| inconsistent("the list of the region's nodes is missing"))?,
    })
}

/// Checks that the signing key, all key material and all access key secrets can be decrypted. Discards the
/// plaintexts.
pub(super) fn verify_secrets(state: &State, keyring: &Keyring) -> Result<(), ContentsError> {
    let wrapped = |what: String| move |error: OperationError| ContentsError::Wrapped(what, error);
    keyring
        .signing_key(state)
        .map_err(wrapped("the region's signing key".to_owned()))?;
    for key in state.keys() {
        for material in state.materials_of(key.name, 0) {
            let what = || wrapped(format!("material {} of key {}", material.material_id, key.name));
            if material.wrapped.is_some() {
                keyring.unwrap_material(state, key, material).map_err(what())?;
            }
            keyring.unwrap_commitment(state, key, material).map_err(what())?;
        }
    }
    for access_key in state.access_keys().filter(|row| row.secret.is_some()) {
        let opened = keyring.unwrap_access_key_secret(state, access_key);
        opened.map_err(wrapped(format!("access key {}", access_key.id)))?;
    }
    Ok(())
}
