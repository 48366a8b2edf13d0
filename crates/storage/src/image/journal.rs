//! The layout of the image: numbered chunks of row changes, and a head that says how many of them count.
//!
//! sled's cost is per value, and highest for values in random order. The image therefore never updates a row
//! in place. It appends many changes as one value, and the newest change of each row wins.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, mpsc};
use std::thread;

use prost::Message;

use super::changes::{self, ImageChanges};
use super::tree::Tree;
use super::{ImageMeta, ImageOptions, OnRow};
use crate::disk::DataFolder;
use crate::encryption::{ENCRYPTION_OVERHEAD_BYTES, StorageCipher};
use crate::log::LogMark;
use crate::state_hash::StateHash;

/// The name of the head. It sorts after the chunks, whose names are their numbers.
const HEAD: &[u8] = b"head";

/// The usual size of a chunk. A full sled page of them fits into one of sled's segments, outside which sled
/// is not crash-safe.
const CHUNK_BYTES: usize = 16 << 10;

/// The size at which a record is split into several sled values. A chunk of the usual size is never split.
const PART_BYTES: usize = CHUNK_BYTES + ENCRYPTION_OVERHEAD_BYTES + 1;

/// The size at which the reading thread passes on its rows. Single chunks would cost too many wake-ups.
const READ_BATCH_BYTES: usize = 128 << 10;
const READ_BATCHES_WAITING_MAX: usize = 8;

/// The chunks may be this many times as large as the current rows, plus `surplus_bytes`.
const STORED_PER_LIVE_BYTE_MAX: u64 = 2;

/// sled never updates in place and reclaims space slowly. Its files may be this many times as large as the
/// chunks, plus `surplus_bytes`.
const DISK_PER_STORED_BYTE_MAX: u64 = 3;

/// The stored form of the head. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
struct Head {
    #[prost(bytes = "vec", tag = "1")]
    applied: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    membership: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    state_hash: Vec<u8>,
    #[prost(uint64, tag = "4")]
    chunks: u64,
}

impl Head {
    fn meta(self) -> Option<ImageMeta> {
        Some(ImageMeta {
            applied: LogMark::decode(&self.applied).ok()?,
            membership: self.membership.into(),
            state_hash: StateHash::from_bytes(&self.state_hash).ok()?,
        })
    }
}

/// The image on disk.
pub(super) struct Journal {
    tree: Tree,
    cipher: Arc<StorageCipher>,
    surplus_bytes: u64,
    chunks: u64,
    /// The size of all chunks, in bytes.
    stored_bytes: u64,
    /// The size of the changes that no later change has replaced, in bytes.
    live_bytes: u64,
}

impl Journal {
    /// Returns the image of `disk` without reading it. Read it, or wipe it, before appending to it.
    pub(super) fn new(disk: &DataFolder, options: &ImageOptions) -> Self {
        Self {
            tree: Tree::new(
                disk.image_folder(),
                options.cache_bytes,
                Arc::clone(&disk.image_bytes),
            ),
            cipher: disk.cipher(),
            surplus_bytes: options.surplus_bytes,
            chunks: 0,
            stored_bytes: 0,
            live_bytes: 0,
        }
    }

    /// Reads the head. Returns `None` if the image is incomplete.
    pub(super) fn read_head(&mut self) -> Result<Option<ImageMeta>, String> {
        let Some(plaintext) = self.read(HEAD, "the image's head")? else {
            return Ok(None);
        };
        let malformed = "its head cannot be decoded";
        let head = Head::decode(plaintext.as_slice()).map_err(|_| malformed)?;
        self.chunks = head.chunks;
        Ok(Some(head.meta().ok_or(malformed)?))
    }

    /// Passes the newest value of every row to `on_row`, and returns the hash of those rows. Call
    /// [`Journal::read_head`] first.
    pub(super) fn read_rows(&mut self, on_row: &mut OnRow<'_>) -> Result<StateHash, String> {
        // Reading, decrypting and hashing take about as long as `on_row`, so they use a second processor.
        thread::scope(|scope| {
            let (sender, batches) = mpsc::sync_channel(READ_BATCHES_WAITING_MAX);
            let reader = thread::Builder::new()
                .name("kms-image-reader".to_owned())
                .spawn_scoped(scope, move || self.send_rows(&sender))
                .map_err(|error| format!("cannot start a thread to read it: {error}"))?;
            let passed = batches.into_iter().try_for_each(|batch: ImageChanges| {
                let mut rows = batch.iter().filter_map(|row| Some((row.key, row.value?)));
                rows.try_for_each(|(key, value)| on_row(key, value))
            });
            let hash = reader.join().map_err(|_| "the thread that read it panicked")?;
            passed.and(hash)
        })
    }

    /// Sends the newest value of every row, and returns the hash of those rows.
    fn send_rows(&mut self, sender: &mpsc::SyncSender<ImageChanges>) -> Result<StateHash, String> {
        // The rows whose earlier changes are obsolete. A row leaves the set at its creation, so the set
        // stays small. Digests take less memory than keys, and the state hash reveals a collision.
        let mut superseded = HashSet::new();
        let digest = RandomState::new();
        let mut hash = StateHash::default();
        let mut batch = ImageChanges::default();

        for number in (0..self.chunks).rev() {
            let chunk = self.read(&number.to_be_bytes(), "an image chunk")?;
            let chunk = chunk.ok_or_else(|| format!("chunk {number} is missing"))?;
            self.stored_bytes += stored_bytes(&chunk);
            let changes = changes::decode(&chunk).ok_or_else(|| format!("chunk {number} is malformed"))?;

            for change in changes.into_iter().rev() {
                let row = digest.hash_one(change.key);
                let is_newest = if change.is_creation {
                    !superseded.remove(&row)
                } else {
                    superseded.insert(row)
                };
                if is_newest && change.value.is_some() {
                    hash.apply(change.key, None, change.value);
                    batch.push(change.key, None, change.value);
                }
            }

            if batch.encoded_bytes() >= READ_BATCH_BYTES || number == 0 {
                self.grow(batch.growth_bytes());
                let full = std::mem::take(&mut batch);
                sender.send(full).map_err(|_| "a row was rejected")?;
            }
        }
        Ok(hash)
    }

    /// Appends changes. They count only after the next [`Journal::write_head`].
    pub(super) fn append(&mut self, changes: &ImageChanges) -> Result<(), String> {
        for chunk in changes.chunks(CHUNK_BYTES) {
            self.write(&self.chunks.to_be_bytes(), chunk)?;
            self.chunks += 1;
            self.stored_bytes += stored_bytes(chunk);
        }
        self.grow(changes.growth_bytes());
        Ok(())
    }

    /// Records that the chunks so far are the state that `meta` describes.
    pub(super) fn write_head(&mut self, meta: &ImageMeta) -> Result<(), String> {
        let head = Head {
            applied: meta.applied.encode().to_vec(),
            membership: meta.membership.to_vec(),
            state_hash: meta.state_hash.to_bytes().to_vec(),
            chunks: self.chunks,
        };
        self.write(HEAD, &head.encode_to_vec())?;
        self.tree.flush()
    }

    /// Returns whether so much of the image is obsolete that it should be rebuilt.
    pub(super) fn is_wasteful(&self) -> bool {
        self.stored_bytes > self.live_bytes * STORED_PER_LIVE_BYTE_MAX + self.surplus_bytes
            || self.tree.measure() > self.stored_bytes * DISK_PER_STORED_BYTE_MAX + self.surplus_bytes
    }

    /// Frees the memory that reading or writing has used.
    pub(super) fn close(&mut self) -> Result<(), String> {
        self.tree.close()
    }

    /// Deletes the image.
    pub(super) fn wipe(&mut self) -> Result<(), String> {
        self.chunks = 0;
        self.stored_bytes = 0;
        self.live_bytes = 0;
        self.tree.wipe()
    }

    fn grow(&mut self, bytes: i64) {
        self.live_bytes = self.live_bytes.saturating_add_signed(bytes);
    }

    fn read(&mut self, name: &[u8], what: &str) -> Result<Option<Vec<u8>>, String> {
        let mut ciphertext = Vec::new();
        for number in 0.. {
            let Some(part) = self.tree.get(&part_name(name, number))? else {
                return Ok(None);
            };
            ciphertext.extend_from_slice(&part);
            // Release 0.5.0 wrote longer values, which are complete too.
            if part.len() != PART_BYTES {
                break;
            }
        }

        let plaintext = self.cipher.decrypt(&self.aad(name), &ciphertext, what);
        plaintext.map(Some).map_err(|error| error.to_string())
    }

    /// Writes a record. Its last part is shorter than [`PART_BYTES`], and may be empty.
    fn write(&mut self, name: &[u8], plaintext: &[u8]) -> Result<(), String> {
        let ciphertext = self.cipher.encrypt(&self.aad(name), plaintext);
        let mut parts = ciphertext.chunks(PART_BYTES);
        for number in 0..=ciphertext.len() / PART_BYTES {
            self.tree
                .insert(&part_name(name, number), parts.next().unwrap_or_default())?;
        }
        Ok(())
    }

    fn aad(&self, name: &[u8]) -> Vec<u8> {
        self.cipher.row_aad("image-journal", name, 0)
    }
}

fn part_name(record: &[u8], number: usize) -> Vec<u8> {
    let mut name = record.to_vec();
    if number > 0 {
        name.extend((number as u64).to_be_bytes());
    }
    name
}

fn stored_bytes(chunk: &[u8]) -> u64 {
    (size_of::<u64>() + ENCRYPTION_OVERHEAD_BYTES + chunk.len()) as u64
}
