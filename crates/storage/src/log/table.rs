//! The tables of the log's redb file, and the encoding and encryption of their values.

use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use redb::{
    Database, DatabaseError, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    TableDefinition,
};

use super::file::LogFile;
use super::{LogMark, LogRecord};
use crate::disk_space::Reserve;
use crate::encryption::StorageCipher;
use crate::error::StorageError;
use crate::field;

/// Maps a log index to `term u64be || encrypt(field(log id) || payload)`.
pub(super) const ENTRIES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
/// Maps a row name to its encrypted value.
pub(super) const ROWS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("rows");
/// Unencrypted rows that are needed before the storage key is available: the format version and the identity.
pub(crate) const CLEAR: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("identity");

pub(super) const ROW_VOTE: &str = "vote";
pub(super) const ROW_COMMITTED: &str = "committed";
pub(super) const ROW_PURGED: &str = "purged";

/// Opens or creates the redb file and verifies every page's checksum. Otherwise a damaged page could make
/// redb panic later.
pub(crate) fn open_database(
    path: &Path,
    cache_bytes: usize,
    reserve: &Arc<Reserve>,
) -> Result<Database, StorageError> {
    let open = || {
        redb::Builder::new()
            .set_cache_size(cache_bytes)
            .set_check_integrity_on_open(true)
            .create_with_backend(LogFile::open(path, Arc::clone(reserve))?)
    };
    match catch_unwind(AssertUnwindSafe(open)) {
        Ok(Ok(database)) => Ok(database),
        Ok(Err(error)) => Err(open_error(path, error)),
        Err(_) => Err(StorageError::Corrupt(format!(
            "the storage engine panicked while opening {}; {REJOIN}",
            path.display()
        ))),
    }
}

const REJOIN: &str = "start this node with an empty data folder and run `kmsctl recover`";

/// Converts an error from opening the file, distinguishing a damaged file from one that is only inaccessible.
pub(super) fn open_error(path: &Path, error: DatabaseError) -> StorageError {
    let cannot = format!("cannot open {}", path.display());
    match error {
        DatabaseError::DatabaseAlreadyOpen | DatabaseError::LockProtocolMismatch => {
            StorageError::Locked(path.to_owned())
        }
        // The excluded error kinds mean that the file is truncated or malformed.
        DatabaseError::Storage(redb::StorageError::Io(source))
            if !matches!(
                source.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput
            ) =>
        {
            StorageError::io(cannot)(source)
        }
        error => StorageError::Corrupt(format!("{cannot}: {}; {REJOIN}", redb::Error::from(error))),
    }
}

/// Creates the tables, so that every later read transaction finds them.
pub(crate) fn create_tables(database: &Database) -> Result<(), StorageError> {
    let transaction = database.begin_write().map_err(StorageError::engine)?;
    transaction.open_table(ENTRIES).map_err(StorageError::engine)?;
    transaction.open_table(ROWS).map_err(StorageError::engine)?;
    transaction.open_table(CLEAR).map_err(StorageError::engine)?;
    transaction.commit().map_err(StorageError::engine)
}

/// Returns the total size of the stored entries.
pub(super) fn entry_bytes(database: &Database) -> Result<u64, StorageError> {
    let transaction = database.begin_read().map_err(StorageError::engine)?;
    let entries = transaction.open_table(ENTRIES).map_err(StorageError::engine)?;
    let sizes = entries.iter().map_err(StorageError::engine)?;
    sizes
        .map(|entry| Ok(entry.map_err(StorageError::engine)?.1.value().len() as u64))
        .sum()
}

/// Encodes and encrypts a log entry for storage.
pub(crate) fn encrypt_entry(cipher: &StorageCipher, record: &LogRecord) -> Vec<u8> {
    let mut plaintext = Vec::with_capacity(4 + record.log_id.len() + record.payload.len());
    field::append(&mut plaintext, &record.log_id);
    plaintext.extend_from_slice(&record.payload);
    encrypt_entry_plaintext(cipher, record.index, record.term, &plaintext)
}

/// Like [`encrypt_entry`], but takes the already encoded plaintext.
pub(crate) fn encrypt_entry_plaintext(
    cipher: &StorageCipher,
    index: u64,
    term: u64,
    plaintext: &[u8],
) -> Vec<u8> {
    let aad = cipher.row_aad("log", &index.to_be_bytes(), term);
    [term.to_be_bytes().as_slice(), &cipher.encrypt(&aad, plaintext)].concat()
}

/// Decrypts and decodes the stored value of the entry at `index`.
pub(crate) fn decrypt_entry(
    cipher: &StorageCipher,
    index: u64,
    value: &[u8],
) -> Result<LogRecord, StorageError> {
    let damaged = || StorageError::Corrupt(format!("log entry {index} is too short"));
    let (term, ciphertext) = value.split_first_chunk::<8>().ok_or_else(damaged)?;
    let term = u64::from_be_bytes(*term);
    let aad = cipher.row_aad("log", &index.to_be_bytes(), term);
    let plaintext = Bytes::from(cipher.decrypt(&aad, ciphertext, &format!("log entry {index}"))?);
    let (log_id, payload) = field::split(&plaintext).ok_or_else(damaged)?;
    Ok(LogRecord {
        index,
        term,
        log_id: plaintext.slice_ref(log_id),
        payload: plaintext.slice_ref(payload),
    })
}

/// Encrypts a row's value, binding it to the row's name.
pub(super) fn encrypt_row(cipher: &StorageCipher, name: &str, value: &[u8]) -> Vec<u8> {
    cipher.encrypt(&cipher.row_aad("row", name.as_bytes(), 0), value)
}

fn decrypt_row(cipher: &StorageCipher, name: &str, ciphertext: &[u8]) -> Result<Bytes, StorageError> {
    let aad = cipher.row_aad("row", name.as_bytes(), 0);
    Ok(Bytes::from(cipher.decrypt(
        &aad,
        ciphertext,
        &format!("row {name:?}"),
    )?))
}

/// Reads one named row.
pub(super) fn read_row(
    transaction: &ReadTransaction,
    cipher: &StorageCipher,
    name: &str,
) -> Result<Option<Bytes>, StorageError> {
    let table = transaction.open_table(ROWS).map_err(StorageError::engine)?;
    let Some(ciphertext) = table.get(name).map_err(StorageError::engine)? else {
        return Ok(None);
    };
    decrypt_row(cipher, name, ciphertext.value()).map(Some)
}

/// Reads all rows whose name starts with `prefix`, in the order of their names.
pub(super) fn read_rows(
    transaction: &ReadTransaction,
    cipher: &StorageCipher,
    prefix: &str,
) -> Result<Vec<(String, Bytes)>, StorageError> {
    let table = transaction.open_table(ROWS).map_err(StorageError::engine)?;
    let mut rows = Vec::new();
    for row in table.range(prefix..).map_err(StorageError::engine)? {
        let (name, ciphertext) = row.map_err(StorageError::engine)?;
        if !name.value().starts_with(prefix) {
            break;
        }
        rows.push((
            name.value().to_owned(),
            decrypt_row(cipher, name.value(), ciphertext.value())?,
        ));
    }
    Ok(rows)
}

/// Reads the entries in `range`, up to `bytes_max` payload bytes. The first entry is returned regardless of
/// its size. A missing entry is an error.
pub(super) fn read_entries(
    transaction: &ReadTransaction,
    cipher: &StorageCipher,
    range: Range<u64>,
    bytes_max: usize,
) -> Result<Vec<LogRecord>, StorageError> {
    let table = transaction.open_table(ENTRIES).map_err(StorageError::engine)?;

    let mut records = Vec::new();
    let mut bytes = 0usize;
    let mut expected = range.start;
    for row in table.range(range.clone()).map_err(StorageError::engine)? {
        let (index, value) = row.map_err(StorageError::engine)?;
        if index.value() != expected {
            return Err(StorageError::Corrupt(format!("log entry {expected} is missing")));
        }

        let record = decrypt_entry(cipher, expected, value.value())?;
        bytes = bytes.saturating_add(record.payload.len());
        if bytes > bytes_max && !records.is_empty() {
            return Ok(records);
        }
        records.push(record);
        expected += 1;
    }

    if expected < range.end {
        return Err(StorageError::Corrupt(format!("log entry {expected} is missing")));
    }
    Ok(records)
}

/// The state of the log as read from disk at startup.
pub(super) struct StoredLog {
    pub(super) vote: Option<Bytes>,
    pub(super) committed: Option<Bytes>,
    pub(super) purged: Option<LogMark>,
    pub(super) last_entry: Option<LogMark>,
    pub(super) first_index: Option<u64>,
}

/// Reads the vote, committed log id, purge point and the bounds of the log, and checks that the log has no
/// gaps.
pub(super) fn read_stored_log(
    database: &Database,
    cipher: &StorageCipher,
) -> Result<StoredLog, StorageError> {
    let transaction = database.begin_read().map_err(StorageError::engine)?;
    let table = transaction.open_table(ENTRIES).map_err(StorageError::engine)?;
    let first = table
        .first()
        .map_err(StorageError::engine)?
        .map(|(index, _)| index.value());
    let last = match table.last().map_err(StorageError::engine)? {
        Some((index, value)) => Some(decrypt_entry(cipher, index.value(), value.value())?),
        None => None,
    };
    let purged = match read_row(&transaction, cipher, ROW_PURGED)? {
        Some(row) => Some(LogMark::decode(&row)?),
        None => None,
    };
    if let (Some(first), Some(last)) = (first, &last) {
        let count = table.len().map_err(StorageError::engine)?;
        if count != last.index - first + 1 {
            return Err(StorageError::Corrupt(format!(
                "the log has a gap: it holds only {count} of the entries {first} to {}",
                last.index
            )));
        }
        if let Some(purged) = &purged
            && first != purged.index + 1
        {
            return Err(StorageError::Corrupt(format!(
                "the log starts at index {first}, but it is purged up to index {}",
                purged.index
            )));
        }
    }
    Ok(StoredLog {
        vote: read_row(&transaction, cipher, ROW_VOTE)?,
        committed: read_row(&transaction, cipher, ROW_COMMITTED)?,
        purged,
        last_entry: last.map(|record| record.mark()),
        first_index: first,
    })
}
