//! Log entries and log positions.

use bytes::Bytes;

use crate::error::StorageError;
use crate::field;

/// A Raft log entry. `log_id` and `payload` are opaque to this crate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    /// Position in the log.
    pub index: u64,
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The encoded log id, returned by [`crate::LogStore::last`] and the like.
    pub log_id: Bytes,
    /// The encoded entry.
    pub payload: Bytes,
}

/// The position of a log entry: everything except its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogMark {
    /// Position in the log.
    pub index: u64,
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The encoded log id.
    pub log_id: Bytes,
}

impl LogRecord {
    /// Returns the entry's position.
    pub fn mark(&self) -> LogMark {
        LogMark {
            index: self.index,
            term: self.term,
            log_id: self.log_id.clone(),
        }
    }

    /// Returns the size that counts towards the memory and queue limits.
    pub(super) fn size_bytes(&self) -> usize {
        self.log_id.len() + self.payload.len() + size_of::<Self>()
    }
}

impl LogMark {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(16 + 4 + self.log_id.len());
        out.extend_from_slice(&self.index.to_be_bytes());
        out.extend_from_slice(&self.term.to_be_bytes());
        field::append(&mut out, &self.log_id);
        out.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        let parse = || {
            let (index, rest) = bytes.split_first_chunk::<8>()?;
            let (term, rest) = rest.split_first_chunk::<8>()?;
            let (log_id, rest) = field::split(rest)?;
            rest.is_empty().then(|| Self {
                index: u64::from_be_bytes(*index),
                term: u64::from_be_bytes(*term),
                log_id: Bytes::copy_from_slice(log_id),
            })
        };
        parse().ok_or_else(|| StorageError::Corrupt("cannot decode a log position".to_owned()))
    }
}
