//! Exposes the decoders of on-disk records to `kms-fuzz`. The public API reaches them only through a redb
//! file, so a fuzzer would otherwise mostly exercise redb's format.

use bytes::Bytes;
use zeroize::Zeroizing;

use crate::encryption::StorageCipher;
use crate::log::table;
use crate::{LogMark, LogRecord, SnapshotInfo, StateHash, StorageError};

/// Returns a cipher with a fixed key, so that the encrypted corpus stays readable across runs.
fn cipher() -> StorageCipher {
    StorageCipher::new(Zeroizing::new([0x5f; 32]), 1)
}

/// Encodes and encrypts a log entry as it is stored on disk.
pub fn encrypt_log_entry(record: &LogRecord) -> Vec<u8> {
    table::encrypt_entry(&cipher(), record)
}

/// Decrypts and decodes `value` as the log entry at `index`.
///
/// # Errors
/// [`StorageError::Corrupt`] or [`StorageError::Tampered`].
pub fn decrypt_log_entry(index: u64, value: &[u8]) -> Result<LogRecord, StorageError> {
    table::decrypt_entry(&cipher(), index, value)
}

/// Decodes arbitrary plaintext as a log entry, by encrypting it correctly first.
///
/// # Errors
/// [`StorageError::Corrupt`].
pub fn decode_log_plaintext(index: u64, term: u64, plaintext: &[u8]) -> Result<LogRecord, StorageError> {
    let value = table::encrypt_entry_plaintext(&cipher(), index, term, plaintext);
    table::decrypt_entry(&cipher(), index, &value)
}

/// Decodes and re-encodes a log mark. Returns `None` if it cannot be decoded.
pub fn rewrite_log_mark(bytes: &[u8]) -> Option<Bytes> {
    LogMark::decode(bytes).ok().map(|mark| mark.encode())
}

/// Returns a sample index row for a snapshot that ends at `last`.
pub fn snapshot_index(last: LogMark) -> Bytes {
    let info = SnapshotInfo {
        last,
        meta: Bytes::from_static(b"meta"),
        state_hash: StateHash::default(),
        rows: 0,
        size_bytes: 200,
        file_name: "00000000000000000300-0123456789abcdef.snapshot".to_owned(),
    };
    info.encode()
}

/// Decodes and re-encodes a snapshot index row. Returns `None` if it cannot be decoded.
pub fn rewrite_snapshot_index(bytes: &[u8]) -> Option<Bytes> {
    SnapshotInfo::decode(bytes).ok().map(|info| info.encode())
}
