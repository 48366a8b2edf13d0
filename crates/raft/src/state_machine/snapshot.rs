//! Builds, opens and installs snapshots for openraft.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kms_domain::state::StateLoader;
use kms_domain::{Row, State};
use kms_storage::{
    ProgressLog, SnapshotInfo, SnapshotReader, SnapshotReceiver, SnapshotStore, StateHash, StorageError,
};
use openraft::{RaftSnapshotBuilder, Snapshot};
use prost::Message;

use crate::log_store::mark_of;
use crate::type_config::{
    CommittedLeaderId, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig, log_id,
};
use crate::wire;

/// Delay before retrying a snapshot that could not be written, for example on a full disk.
const WRITE_RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Delay before the next snapshot attempt when the state is too large for one.
const TOO_LARGE_PAUSE: Duration = Duration::from_secs(600);

/// How long to retry opening a snapshot after a transient error, such as too many open files.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const OPEN_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A snapshot pauses after this many rows, less than a millisecond of work, to leave the processor and the
/// disk to requests.
const ROWS_PER_PAUSE: usize = 256;
const PAUSE_MAX: Duration = Duration::from_millis(4);

/// The limit of all pauses of one snapshot. A requested snapshot may wait for two.
const TOTAL_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The contents of a snapshot.
pub(crate) enum SnapshotData {
    /// The snapshot of a state machine that has applied nothing. openraft requests it when a log was purged
    /// without a snapshot, a combination that `kms-storage` refuses to open.
    Nothing,
    /// A durable snapshot on disk.
    Stored(Box<SnapshotReader>),
    /// The current snapshot, while its file cannot be opened. Returning the error to openraft would stop the
    /// node, and lose the state from which the file can be rewritten.
    Unreadable(StorageError),
    /// A completely received snapshot that has not been installed yet.
    Received(Box<SnapshotReceiver>),
}

pub(crate) type RaftSnapshot = Snapshot<CommittedLeaderId, Membership, SnapshotData>;

/// Encodes a snapshot's metadata, which is the membership.
pub(crate) fn encode_meta(membership: &StoredMembership) -> Bytes {
    wire::stored_membership_to_pb(membership).encode_to_vec().into()
}

pub(crate) fn decode_membership(meta: &[u8]) -> Result<StoredMembership, wire::Malformed> {
    let stored = kms_proto::internal::raft::v1::StoredMembership::decode(meta);
    wire::stored_membership_from_pb(&stored.map_err(|_| wire::Malformed("snapshot metadata"))?)
}

pub(crate) fn meta_of(info: &SnapshotInfo) -> Result<SnapshotMeta, wire::Malformed> {
    Ok(SnapshotMeta {
        last_log_id: Some(log_id(info.last.term, info.last.index)),
        last_membership: decode_membership(&info.meta)?,
    })
}

/// Encodes a row as its stored key and value.
pub(crate) fn encoded_row(row: &Row) -> (Vec<u8>, Vec<u8>) {
    (
        kms_encoding::encode_row_key(&row.key()),
        kms_encoding::encode_row(row),
    )
}

/// Runs blocking disk work outside the async worker threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> io::Result<T> {
    Ok(tokio::task::spawn_blocking(work)
        .await
        .map_err(io::Error::other)??)
}

/// Opens the current snapshot. Retries transient errors, such as too many open files or lack of memory,
/// because openraft treats any error as fatal. Blocks on disk I/O.
pub(crate) fn open_current(store: &SnapshotStore) -> Result<Option<SnapshotReader>, StorageError> {
    let deadline = Instant::now() + OPEN_TIMEOUT;
    loop {
        match store.read_current() {
            Err(error) if error.is_transient() && Instant::now() < deadline => {
                tracing::warn!(%error, "cannot open the snapshot; retrying");
                std::thread::sleep(OPEN_RETRY_PAUSE);
            }
            opened => return opened,
        }
    }
}

/// Reads the current snapshot, if there is one.
pub(crate) async fn current(store: &SnapshotStore) -> io::Result<Option<RaftSnapshot>> {
    let store = store.clone();
    let found = blocking(move || {
        Ok(match open_current(&store) {
            Ok(reader) => {
                reader.map(|reader| (reader.info().clone(), SnapshotData::Stored(Box::new(reader))))
            }
            Err(error) => store
                .current()
                .map(|info| (info, SnapshotData::Unreadable(error))),
        })
    });
    let Some((info, snapshot)) = found.await? else {
        return Ok(None);
    };

    let meta = meta_of(&info)?;
    Ok(Some(RaftSnapshot { meta, snapshot }))
}

/// Makes `snapshot` the current durable snapshot of this disk. Blocks on disk I/O.
pub(crate) fn persist(store: &SnapshotStore, snapshot: SnapshotData) -> Result<(), StorageError> {
    match snapshot {
        SnapshotData::Nothing => Err(StorageError::Corrupt(
            "cannot install an empty snapshot".to_owned(),
        )),
        SnapshotData::Unreadable(error) => Err(error),
        SnapshotData::Received(receiver) => receiver.finish().map(drop),
        SnapshotData::Stored(reader) if store.current().as_ref() == Some(reader.info()) => Ok(()),
        // The snapshot belongs to another store. Copy it as if it had been received.
        SnapshotData::Stored(mut reader) => {
            let mut receiver = store.receive();
            for number in 0..reader.chunks() {
                receiver.accept(&reader.chunk(number)?)?;
            }
            receiver.finish().map(drop)
        }
    }
}

/// Reads the state from a snapshot. Blocks on disk I/O.
pub(crate) fn read_state(reader: SnapshotReader) -> Result<(State, StateHash), StorageError> {
    let hash = reader.info().state_hash;
    let mut loader = StateLoader::default();
    let mut progress = ProgressLog::start("loading the snapshot", "rows");
    for row in reader.rows() {
        let (_, value) = row?;
        loader.add(decode_row(&value)?);
        progress.advance(1);
    }
    Ok((finish_loading(loader)?, hash))
}

/// Builds the state from the rows of a snapshot or an image.
pub(super) fn finish_loading(loader: StateLoader) -> Result<State, StorageError> {
    let repeated = || StorageError::Corrupt("two stored rows have the same key".to_owned());
    loader.finish().ok_or_else(repeated)
}

/// Decodes a row. A failure stops the node, because skipping the row would make its state diverge.
pub(crate) fn decode_row(value: &[u8]) -> Result<Row, StorageError> {
    kms_encoding::decode_row(value)
        .map_err(|error| StorageError::Corrupt(format!("cannot decode a row: {error}")))
}

/// Writes a snapshot of a copy of the state, off the apply path.
pub(crate) struct Builder {
    pub(super) store: SnapshotStore,
    pub(super) state: State,
    pub(super) hash: StateHash,
    pub(super) applied: Option<LogId>,
    pub(super) membership: StoredMembership,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<RaftSnapshot, io::Error> {
        let Some(applied) = self.applied else {
            return Ok(RaftSnapshot {
                meta: SnapshotMeta::default(),
                snapshot: SnapshotData::Nothing,
            });
        };

        // A list of the rows retains only those that change meanwhile. The state would also retain every node
        // of its maps and indexes that a write copies.
        let state = std::mem::take(&mut self.state);
        let mut rows: Vec<Row> = blocking(move || Ok(state.rows().collect())).await?;

        let mut has_warned = false;
        loop {
            match self.build(applied, &mut rows).await? {
                Ok(()) => break,
                // Postponing a snapshot only costs log space.
                Err(error @ StorageError::Io { .. }) => {
                    if !has_warned {
                        tracing::warn!(%error, "cannot write the snapshot; retrying until it succeeds");
                    }
                    has_warned = true;
                    tokio::time::sleep(WRITE_RETRY_PAUSE).await;
                }
                Err(error @ StorageError::TooLarge { .. }) => {
                    tracing::error!(%error, "the state is too large to snapshot, so the log keeps growing");
                    tokio::time::sleep(TOO_LARGE_PAUSE).await;
                    break;
                }
                Err(error) => return Err(error.into()),
            }
        }

        let kept = current(&self.store).await?;
        Ok(kept.unwrap_or_else(|| RaftSnapshot {
            meta: SnapshotMeta::default(),
            snapshot: SnapshotData::Nothing,
        }))
    }
}

impl Builder {
    /// Makes one attempt to write the snapshot, and keeps `rows` only if it fails. The outer error is fatal
    /// to the node.
    async fn build(&self, applied: LogId, rows: &mut Vec<Row>) -> io::Result<Result<(), StorageError>> {
        let store = self.store.clone();
        let hash = self.hash;
        let all = std::mem::take(rows);
        let meta = encode_meta(&self.membership);

        let building = tokio::task::spawn_blocking(move || {
            let pause = pause_for(all.len());
            let encoded = all.iter().enumerate().map(|(at, row)| {
                if (at + 1).is_multiple_of(ROWS_PER_PAUSE) {
                    std::thread::sleep(pause);
                }
                encoded_row(row)
            });
            let built = store.build(mark_of(&applied), meta, hash, encoded);
            // Freeing millions of rows would stall an async worker, so it happens on this thread.
            built.map(drop).map_err(|error| (error, all))
        });

        let built = building.await.map_err(io::Error::other)?;
        Ok(built.map_err(|(error, all)| {
            *rows = all;
            error
        }))
    }
}

/// Returns the length of each pause in a snapshot of `rows` rows.
fn pause_for(rows: usize) -> Duration {
    let pauses = u32::try_from(rows / ROWS_PER_PAUSE).unwrap_or(u32::MAX);
    PAUSE_MAX.min(TOTAL_PAUSE_MAX / pauses.max(1))
}

#[cfg(test)]
mod tests;
