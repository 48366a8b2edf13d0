//! Stores the position of the newest audit trail line. The trail is unencrypted, so an attacker without any
//! key could truncate it or roll it back. This authenticated row lets the node detect that.

use prost::Message;

use crate::error::StorageError;
use crate::log::LogStore;

const ROW_TRAIL: &str = "trail";

/// The stored head of the audit trail. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
struct TrailRow {
    #[prost(uint64, tag = "1")]
    sequence: u64,
    #[prost(bytes = "vec", tag = "2")]
    digest: Vec<u8>,
}

pub(super) fn head(log: &LogStore) -> Result<Option<(u64, [u8; 32])>, StorageError> {
    let Some(row) = log.row(ROW_TRAIL)? else {
        return Ok(None);
    };
    let row = TrailRow::decode(row).ok();
    let head = row.and_then(|row| Some((row.sequence, row.digest.try_into().ok()?)));
    let damaged = || StorageError::Corrupt("cannot decode the audit trail row".to_owned());
    head.map(Some).ok_or_else(damaged)
}

pub(super) async fn record_head(log: &LogStore, sequence: u64, digest: [u8; 32]) -> Result<(), StorageError> {
    let row = TrailRow {
        sequence,
        digest: digest.to_vec(),
    };
    log.put_row(ROW_TRAIL.to_owned(), Some(row.encode_to_vec().into()))
        .await
}
