//! A segment: consecutive entries of a region's log, in the frames of a backup file.
//!
//! ```text
//! row = term u64be | index u64be | payload
//! ```

use std::io::Read;

use aws_lc_rs::digest::{SHA256, digest};
use kms_crypto::wrap::BackupKey;
use prost::Message;

use crate::{Damage, Reader, append_row, rows};

/// The additional header fields of a segment. Never reuse a field number.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SegmentHead {
    /// The index of the first entry.
    #[prost(uint64, tag = "1")]
    pub first_index: u64,
    /// The term of the last entry.
    #[prost(uint64, tag = "2")]
    pub last_term: u64,
    /// The [`Entry::digest`] of the last entry, by which a new leader recognizes its own log.
    #[prost(bytes = "vec", tag = "3")]
    pub last_digest: Vec<u8>,
}

/// A log entry in a segment.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The entry's position in the log.
    pub index: u64,
    /// The entry, as the log stores it.
    pub payload: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Appends the entry to a frame.
    pub fn append_to(&self, frame: &mut Vec<u8>) {
        append_row(frame, &self.encode());
    }

    /// Returns the SHA-256 digest of the entry's row.
    pub fn digest(&self) -> Vec<u8> {
        digest(&SHA256, &self.encode()).as_ref().to_vec()
    }

    fn encode(&self) -> Vec<u8> {
        [
            &self.term.to_be_bytes()[..],
            &self.index.to_be_bytes(),
            self.payload,
        ]
        .concat()
    }

    fn decode(row: &'a [u8]) -> Option<Self> {
        let (term, rest) = row.split_first_chunk()?;
        let (index, payload) = rest.split_first_chunk()?;
        Some(Self {
            term: u64::from_be_bytes(*term),
            index: u64::from_be_bytes(*index),
            payload,
        })
    }
}

impl<R: Read> Reader<R> {
    /// Passes each entry of a segment to `visit`, holding one frame in memory at a time. The signature is
    /// checked only at the end, so discard the effects of `visit` unless this succeeds.
    ///
    /// # Errors
    /// Returns the first error of `visit`, or the first [`Damage`].
    pub fn read_entries<E: From<Damage>>(
        mut self,
        key: &BackupKey,
        mut visit: impl FnMut(Entry<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let head = self.head();
        let mut indexes = head.segment.as_ref().ok_or(Damage::NotASegment)?.first_index..=head.log_index;

        while let Some(frame) = self.next_plaintext(key)? {
            for row in rows(frame.expose()) {
                let entry = row.and_then(Entry::decode).ok_or(Damage::Entries)?;
                let expected = indexes.next();
                if expected != Some(entry.index) {
                    return Err(Damage::Entries.into());
                }
                visit(entry)?;
            }
        }

        if !indexes.is_empty() {
            return Err(Damage::Entries.into());
        }
        Ok(())
    }
}
