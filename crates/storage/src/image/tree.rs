//! The image's sled tree. All sled calls are made here, under `catch_unwind`. Errors are plain strings,
//! because callers handle all of them the same way, by deleting the image.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;

use super::{ImageMeta, ImageOptions, OnRow};
use crate::encryption::StorageCipher;
use crate::field;
use crate::log::LogMark;
use crate::state_hash::StateHash;

const META: &[u8] = b"meta";
const FLUSH_MS: u64 = 1_000;

/// The text of sled's error for locked files. The threads of a just-closed image may hold the lock briefly.
/// Another process cannot hold it, because the data folder has its own lock.
const LOCK_ERROR: &str = "could not acquire lock";
const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The stored form of [`ImageMeta`]. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
struct MetaRow {
    #[prost(bytes = "vec", tag = "1")]
    applied: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    membership: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    state_hash: Vec<u8>,
}

impl MetaRow {
    fn decode_meta(bytes: &[u8]) -> Option<ImageMeta> {
        let row = Self::decode(bytes).ok()?;
        Some(ImageMeta {
            applied: LogMark::decode(&row.applied).ok()?,
            membership: row.membership.into(),
            state_hash: StateHash::from_bytes(&row.state_hash).ok()?,
        })
    }
}

/// The changes of one atomic batch: the final value of each row, or `None` for a deletion.
pub(super) type Changes = BTreeMap<Bytes, Option<Bytes>>;

/// The image's location and the settings needed to open it.
#[derive(Clone)]
pub(super) struct ImageFolder {
    folder: PathBuf,
    cipher: Arc<StorageCipher>,
    cache_bytes: u64,
}

/// The open image.
pub(super) struct Tree {
    location: ImageFolder,
    database: sled::Db,
}

/// Runs `work` and converts a panic into an error. sled may panic on damaged files.
fn catch_sled_panic<T>(what: &str, work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(format!("sled panicked while trying to {what} the image")))
}

impl ImageFolder {
    pub(super) fn new(folder: PathBuf, cipher: Arc<StorageCipher>, options: &ImageOptions) -> Self {
        Self {
            folder,
            cipher,
            cache_bytes: options.cache_bytes,
        }
    }

    pub(super) fn open(&self) -> Result<Tree, String> {
        let started = Instant::now();
        let database = loop {
            match self.try_open() {
                Err(error) if error.contains(LOCK_ERROR) && started.elapsed() < LOCK_WAIT_MAX => {
                    thread::sleep(LOCK_RETRY_INTERVAL)
                }
                opened => break opened?,
            }
        };
        Ok(Tree {
            location: self.clone(),
            database,
        })
    }

    fn try_open(&self) -> Result<sled::Db, String> {
        catch_sled_panic("open", || {
            sled::Config::new()
                .path(&self.folder)
                .cache_capacity(self.cache_bytes)
                .flush_every_ms(Some(FLUSH_MS))
                .open()
                .map_err(|error| error.to_string())
        })
    }

    /// Deletes the image, which must be closed.
    pub(super) fn wipe(&self) -> Result<(), String> {
        let cannot = |error| format!("cannot delete {}: {error}", self.folder.display());
        match fs::symlink_metadata(&self.folder) {
            Ok(found) if found.is_dir() => fs::remove_dir_all(&self.folder).map_err(cannot),
            Ok(_) => fs::remove_file(&self.folder).map_err(cannot),
            Err(_) => Ok(()),
        }
    }

    /// Returns the disk space that the image occupies, in bytes.
    pub(super) fn disk_bytes(&self) -> u64 {
        folder_bytes(&self.folder)
    }

    fn row_aad(&self, name: &[u8]) -> Vec<u8> {
        self.cipher.row_aad("image", name, 0)
    }
}

/// Returns the space that a folder occupies, skipping files that disappear during the scan.
fn folder_bytes(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let bytes = entries.filter_map(|entry| {
        let found = entry.metadata().ok()?;
        Some(match found.is_dir() {
            true => folder_bytes(&entry.path()),
            false => found.blocks() * 512,
        })
    });
    bytes.sum()
}

impl Tree {
    /// Closes the image. Dropping a sled database can panic if its background thread failed.
    pub(super) fn close(self) -> Result<ImageFolder, String> {
        let Self { location, database } = self;
        catch_sled_panic("close", || {
            drop(database);
            Ok(())
        })?;
        Ok(location)
    }

    /// Reads the meta row. Returns `None` if the image is incomplete.
    pub(super) fn meta(&self) -> Result<Option<ImageMeta>, String> {
        catch_sled_panic("read", || {
            let Some(ciphertext) = self.database.get(META).map_err(|error| error.to_string())? else {
                return Ok(None);
            };
            let cipher = &self.location.cipher;
            let aad = cipher.row_aad("image-meta", META, 0);
            let plaintext = cipher
                .decrypt(&aad, &ciphertext, "image meta")
                .map_err(|error| error.to_string())?;
            MetaRow::decode_meta(&plaintext)
                .map(Some)
                .ok_or_else(|| "cannot decode the meta row".to_owned())
        })
    }

    /// Passes every row to `on_row`. Returns the state hash and the total stored size in bytes.
    pub(super) fn for_each_row(&self, on_row: &mut OnRow<'_>) -> Result<(StateHash, u64), String> {
        catch_sled_panic("read", || {
            let mut hash = StateHash::default();
            let mut bytes = 0;
            for entry in self.database.iter() {
                let (name, ciphertext) = entry.map_err(|error| error.to_string())?;
                if name.as_ref() == META {
                    continue;
                }
                bytes += (name.len() + ciphertext.len()) as u64;
                let location = &self.location;
                let plaintext = location
                    .cipher
                    .decrypt(&location.row_aad(&name), &ciphertext, "image row")
                    .map_err(|error| error.to_string())?;
                let (key, value) = field::split(&plaintext).ok_or("a row has no key")?;
                hash.apply(key, None, Some(value));
                on_row(key, value)?;
            }
            Ok((hash, bytes))
        })
    }

    /// Writes rows and, if given, the meta row as one atomic batch.
    pub(super) fn write(&self, changes: &Changes, meta: Option<&ImageMeta>) -> Result<(), String> {
        let ImageFolder { cipher, .. } = &self.location;
        let mut batch = sled::Batch::default();
        for (key, value) in changes {
            let name = cipher.hashed_name(key);
            match value {
                Some(value) => {
                    let mut plaintext = Vec::with_capacity(4 + key.len() + value.len());
                    field::append(&mut plaintext, key);
                    plaintext.extend_from_slice(value);
                    batch.insert(&name, cipher.encrypt(&self.location.row_aad(&name), &plaintext));
                }
                None => batch.remove(&name),
            }
        }
        if let Some(meta) = meta {
            let row = MetaRow {
                applied: meta.applied.encode().to_vec(),
                membership: meta.membership.to_vec(),
                state_hash: meta.state_hash.to_bytes().to_vec(),
            };
            let aad = cipher.row_aad("image-meta", META, 0);
            batch.insert(META, cipher.encrypt(&aad, &row.encode_to_vec()));
        }
        catch_sled_panic("write", || {
            self.database
                .apply_batch(batch)
                .map_err(|error| error.to_string())
        })
    }
}
