//! The marker that permanently retires a data folder after a peer has seen a newer boot of its node. Without
//! it, an old copy could keep restarting until its boot count caught up, or wait until no peer remembered the
//! newer one.

use prost::Message;

use crate::error::StorageError;
use crate::log::LogStore;

const ROW_SUPERSEDED: &str = "superseded";

/// The stored marker. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
struct SupersededRow {
    #[prost(uint64, tag = "1")]
    by_node: u64,
    #[prost(string, tag = "2")]
    reason: String,
}

/// Fails if the folder is marked as superseded.
pub(super) fn refuse_superseded(log: &LogStore) -> Result<(), StorageError> {
    let Some(row) = log.row(ROW_SUPERSEDED)? else {
        return Ok(());
    };
    let row = SupersededRow::decode(row)
        .map_err(|error| StorageError::Corrupt(format!("cannot decode the superseded row: {error}")))?;
    Err(StorageError::Superseded {
        by_node: row.by_node,
        reason: row.reason,
    })
}

/// Durably writes the marker.
pub(super) async fn mark(log: &LogStore, by_node: u64, reason: String) -> Result<(), StorageError> {
    let row = SupersededRow { by_node, reason };
    log.put_row(ROW_SUPERSEDED.to_owned(), Some(row.encode_to_vec().into()))
        .await
}
