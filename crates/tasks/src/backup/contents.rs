//! Reads a backup with the region's root key, and verifies every frame, row and wrapped secret in it.

use super::later_changes::LaterChanges;
use super::{Backup, BackupStore, StoreError};
use kms_backup::{Damage, Head, Reader, rows};
use kms_crypto::CryptoError;
use kms_crypto::wrap::{BackupKey, RootKeyId};
use kms_domain::model::backup::SettledHistory;
use kms_domain::state::StateLoader;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Row, State};
use kms_keyring::Keyring;
use kms_keyring::seal::offline::{Search, keyring_of, seals_of};
use kms_object_store::{Download, Location, Patience};
use kms_platform::config::Config;
use kms_platform::errors::OperationError;
use kms_raft::{AppliedId, FEATURE_LEVEL, MemberStatus, Replay, decode_row, state_hash, used_disks};
use kms_seal::{Provider, Seal, SealError, Secret, decode_seals};
use kms_storage::{ProgressLog, StorageError};
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::PathBuf;

/// The data that a region is restored from.
pub struct Contents {
    /// The region's state and membership.
    pub(super) replay: Replay,
    pub(super) origin: Origin,
    /// The keyring that opens the state.
    pub(super) keyring: Keyring,
    /// The seals that came with the state.
    pub(super) seals: Vec<Seal>,
    /// The histories in the backup store that a restore of this state inherits or gives up.
    pub(super) settled: Vec<SettledHistory>,
    /// The revocations that a restore of this state loses.
    pub(super) later: LaterChanges,
}

/// The source of [`Contents`].
pub(super) enum Origin {
    /// A backup with this header, and possibly the segments after it.
    Backup(Box<Head>),
    /// The data folder of a surviving node.
    Survivor(PathBuf),
}

impl Contents {
    /// The region's state.
    pub const fn state(&self) -> &State {
        &self.replay.state
    }

    /// The index of the last log entry in the state.
    pub const fn log_index(&self) -> u64 {
        self.replay.last.index
    }

    /// The keyring that opens the state.
    pub const fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// The newest disk of each node id that the region has used.
    ///
    /// # Errors
    /// If the membership cannot be decoded.
    pub fn used_disks(&self) -> Result<Vec<MemberStatus>, ContentsError> {
        Ok(used_disks(&self.replay.members)?)
    }

    /// The id of the root key that opens the state.
    pub fn root_key(&self) -> RootKeyId {
        self.keyring.root().id()
    }

    /// Checks that the region's own keys and every wrapped secret can be decrypted. Discards the plaintexts.
    ///
    /// # Errors
    /// [`ContentsError::Wrapped`] for the first that cannot.
    pub fn verify_secrets(&self) -> Result<(), ContentsError> {
        verify_secrets(&self.keyring, self.state())
    }
}

/// Checks that the region's own keys and every wrapped secret in `state` can be decrypted.
///
/// # Errors
/// [`ContentsError::Wrapped`] for the first that cannot.
pub fn verify_secrets(keyring: &Keyring, state: &State) -> Result<(), ContentsError> {
    let verified = keyring.verify_region_keys(state);
    verified.map_err(|error| ContentsError::Wrapped("the region's own keys".to_owned(), error))?;

    let mut progress = ProgressLog::start("decrypting the secrets in a backup", "rows");
    for row in state.rows() {
        progress.advance(1);
        let verified = keyring.verify_row(state, &row);
        verified.map_err(|error| ContentsError::Wrapped(format!("the secret in {:?}", row.key()), error))?;
    }
    Ok(())
}

/// The reason why a backup or a surviving data folder cannot be read or restored.
#[derive(Debug, thiserror::Error)]
pub enum ContentsError {
    /// A file or folder cannot be accessed.
    #[error("{0}: {1}")]
    File(PathBuf, std::io::Error),
    /// The backup cannot be read from its bucket.
    #[error(transparent)]
    Bucket(#[from] kms_object_store::Error),
    /// A node without data has no backup store to restore from.
    #[error(
        "the configuration has no [backup] section, so there is nothing to restore from. Add it if the region had a backup \
         store, or start a node that still has its disk. Otherwise follow docs/runbooks/abandon-region.md"
    )]
    NoStore,
    /// The backup store cannot be listed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The archived log cannot be replayed after the entry with this index.
    #[error("{1}. The last usable log index is {0}; to give up all later changes, pass --until-index {0}")]
    BrokenLog(u64, String),
    /// The backup file is damaged.
    #[error("{0}: {1}")]
    Damaged(Location, Damage),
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
    /// No seal yields the root key. The message lists those that would.
    #[error("cannot decrypt {0}: {1}")]
    RootKey(PathBuf, String),
    /// The data needs a feature level that this version does not support.
    #[error("it needs feature level {0}, but this kmsd supports up to {FEATURE_LEVEL}: use a newer version")]
    TooNew(u32),
    /// The contents do not form a valid state.
    #[error("its contents are inconsistent: {0}")]
    Inconsistent(String),
    /// A wrapped secret cannot be decrypted.
    #[error("cannot decrypt {0}: {1}")]
    Wrapped(String, OperationError),
    /// Seals cannot be read or stored.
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

/// Returns the seals that a backup carries.
///
/// # Errors
/// If they are malformed, or have a newer format.
pub fn seals_in(head: &Head) -> Result<Vec<Seal>, SealError> {
    if head.seals.is_empty() {
        Ok(Vec::new())
    } else {
        decode_seals(&head.seals)
    }
}

/// Whether the backup with this header carries a seal. Each node has its own copy of an automatic seal, and any
/// of those will do.
pub(super) fn carries(head: &Head, seal: &Seal) -> bool {
    seals_in(head).unwrap_or_default().iter().any(|carried| {
        (&carried.name, carried.root_key, carried.provider()) == (&seal.name, seal.root_key, seal.provider())
            && (seal.provider().is_automatic() || carried.created_at_ms == seal.created_at_ms)
    })
}

/// Whether the seal's secret also opens the backups of its root key that do not carry the seal.
pub const fn is_standalone(seal: &Seal) -> bool {
    matches!(seal.provider(), Provider::File | Provider::Shamir)
}

/// The seals with which a backup may be opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SealSource {
    /// Only those that it carries, so that success proves that it opens without the node's disk.
    Backup,
    /// Also those on the node's disk.
    BackupAndNode,
    /// The same, for a running node, which must not prompt for a secret.
    RunningNode,
}

/// Reads and verifies a backup of the configured region. Without a `secret`, it tries the automatic seals and
/// then prompts. The process's memory must already be protected.
///
/// # Errors
/// See [`ContentsError`].
pub async fn read_backup(
    config: &Config,
    backup: &Location,
    secret: Option<&Secret>,
    seals: SealSource,
    patience: Patience,
) -> Result<Contents, ContentsError> {
    let cluster = config.cluster.as_str();
    let region = &config.region;
    let file: Box<dyn Read + Send> = match backup {
        Location::Folder(path) => {
            Box::new(File::open(path).map_err(|error| ContentsError::File(path.clone(), error))?)
        }
        Location::Bucket { .. } => {
            Box::new(Download::open(backup, config.object_store.as_ref(), Some(patience)).await?)
        }
    };
    let damaged = |damage| ContentsError::Damaged(backup.clone(), damage);
    let reader = Reader::open(BufReader::new(file)).map_err(damaged)?;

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

    let mut search = Search {
        node: &seals_of(config),
        // Shares and root key files need no seal, so unreadable seals do not rule out a restore.
        seals: seals_in(&head).unwrap_or_default(),
        wanted: Some(
            head.root_key_id()
                .ok_or_else(|| inconsistent("the backup's key is malformed"))?,
        ),
    };
    if seals != SealSource::Backup {
        search.add_seals_of_node();
    }
    let unsealed = search.run_with(secret, seals != SealSource::RunningNode).await;
    let unsealed = unsealed.map_err(|problem| ContentsError::RootKey(backup.to_string().into(), problem))?;

    let contents = load(reader, backup, keyring_of(unsealed.keys)?, |rows| {
        let mut loader = StateLoader::default();
        rows.for_each(|row| loader.add(row));
        loader.finish()
    })?;
    Ok(Contents {
        seals: unsealed.seals,
        ..contents
    })
}

/// Reads a stored backup with a root key in `keyring`. The result shares its memory with `similar`.
pub(super) async fn read_beside(
    store: &BackupStore,
    backup: &Backup,
    keyring: &Keyring,
    similar: &State,
) -> Result<Contents, ContentsError> {
    let location = &backup.file.location;
    let Some(root) = backup.head.root_key_id().and_then(|id| keyring.root_with_id(id)) else {
        return Err(ContentsError::Refused(format!(
            "{location} needs another root key"
        )));
    };
    let file = store.store.reader(&store.name(backup.file.time)).await?;
    let reader = Reader::open(file).map_err(|damage| ContentsError::Damaged(location.clone(), damage))?;
    // A new keyring has no cached keys, so those of the backup must really decrypt.
    load(reader, location, Keyring::new(root), |rows| {
        Some(similar.with_only(rows))
    })
}

fn inconsistent(what: &str) -> ContentsError {
    ContentsError::Inconsistent(what.to_owned())
}

/// Decrypts a backup, lets `build` turn its rows into a state, and checks that state against the header.
fn load(
    mut reader: Reader<impl Read>,
    location: &Location,
    keyring: Keyring,
    build: impl FnOnce(&mut dyn Iterator<Item = Row>) -> Option<State>,
) -> Result<Contents, ContentsError> {
    let head = reader.head().clone();
    let region = head
        .region
        .parse()
        .map_err(|_| inconsistent("the region's name is malformed"))?;
    let key = BackupKey::unwrap(
        &keyring.root(),
        &head.cluster,
        &region,
        reader.id(),
        &head.wrapped_key,
    )
    .map_err(|_| inconsistent("its root key does not decrypt the backup's key"))?;
    let mut frames = std::iter::from_fn(|| {
        reader
            .next_plaintext(&key)
            .map_err(|damage| ContentsError::Damaged(location.clone(), damage))
            .transpose()
    });
    let members = frames
        .next()
        .ok_or_else(|| inconsistent("the list of the region's nodes is missing"))??;

    let decode = |row: Option<&[u8]>| {
        decode_row(row.ok_or_else(|| inconsistent("a row is truncated"))?)
            .map_err(|error| inconsistent(&error.to_string()))
    };
    let decoded = frames.map(|frame| rows(frame?.expose()).map(decode).collect::<Result<Vec<Row>, _>>());
    let mut outcome = Ok(());
    let mut progress = ProgressLog::start("loading a backup", "rows");
    let state = build(
        &mut decoded
            .map_while(|rows| rows.map_err(|error| outcome = Err(error)).ok())
            .inspect(|rows| {
                progress.advance(rows.len() as u64);
            })
            .flatten(),
    );
    outcome?;
    let state = state.ok_or_else(|| inconsistent("two rows have the same key"))?;
    let hash = state_hash(&state);
    if hash.to_bytes() != head.state_hash[..] {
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
    Ok(Contents {
        replay: Replay {
            state,
            hash,
            last: AppliedId {
                term: 0,
                index: head.log_index,
            },
            members: members.expose().to_vec().into(),
        },
        origin: Origin::Backup(Box::new(head)),
        keyring,
        seals: Vec::new(),
        settled: Vec::new(),
        later: LaterChanges::default(),
    })
}
