//! The encrypted, checksummed frames of a snapshot file.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use prost::Message;

use crate::disk::FolderOwner;
use crate::disk_space::Reserve;
use crate::encryption::StorageCipher;
use crate::error::StorageError;
use crate::field::Fields;

pub(super) const MAGIC: &[u8; 8] = b"CKMSSNAP";
pub(super) const PREAMBLE_BYTES: u64 = 12;
pub(super) const FRAME_HEADER_BYTES: usize = 4 + CHECKSUM_BYTES;
pub(super) const EXTENSION: &str = "snapshot";
/// The maximum frame size accepted when reading. It leaves space for the membership in the header frame.
pub(super) const FRAME_BYTES_MAX: usize = 4 << 20;
const CHECKSUM_BYTES: usize = 8;
/// A larger frame is synced in pieces of this size. Every request waits for a sync of the same disk, so one
/// large sync would delay them all.
const SYNCED_PIECE_BYTES: usize = 256 << 10;

/// The kind of a frame, which is part of its additional data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Header,
    Rows,
    Trailer,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Header => "snapshot-header",
            Self::Rows => "snapshot-rows",
            Self::Trailer => "snapshot-trailer",
        }
    }
}

/// The first frame of a snapshot. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Header {
    #[prost(string, tag = "1")]
    pub(super) cluster: String,
    #[prost(string, tag = "2")]
    pub(super) region: String,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) last: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) meta: Vec<u8>,
    #[prost(uint32, tag = "5")]
    pub(super) format_version: u32,
}

/// The last frame of a snapshot. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Trailer {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) state_hash: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(super) rows: u64,
    #[prost(uint64, tag = "3")]
    pub(super) row_frames: u64,
}

/// Returns a frame's additional data: (region, kind, log index, frame number).
pub(super) fn aad(identity: &FolderOwner, kind: Kind, index: u64, number: u64) -> Vec<u8> {
    Fields::new("concord.snapshot/v1")
        .text(&identity.region)
        .text(kind.name())
        .number(index)
        .number(number)
        .finish()
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut first = [0; CHECKSUM_BYTES];
    first.copy_from_slice(&digest(&SHA256, body).as_ref()[..CHECKSUM_BYTES]);
    first
}

/// An unpublished snapshot file, which is deleted on drop.
pub(super) struct TemporaryFile {
    path: PathBuf,
    kept: bool,
}

impl TemporaryFile {
    pub(super) fn create(path: PathBuf) -> Result<(Self, File), StorageError> {
        let file =
            File::create_new(&path).map_err(StorageError::io(format!("cannot create {}", path.display())))?;
        Ok((Self { path, kept: false }, file))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn rename_to(mut self, path: &Path) -> Result<(), StorageError> {
        fs::rename(&self.path, path)
            .map_err(StorageError::io(format!("cannot rename to {}", path.display())))?;
        self.kept = true;
        Ok(())
    }
}

/// A snapshot file that is being written. On a full disk, it uses the reserve down to `kept_bytes`.
pub(super) struct Output {
    pub(super) file: File,
    pub(super) reserve: Arc<Reserve>,
    pub(super) kept_bytes: u64,
    pub(super) length: u64,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.reserve
            .write(&self.file, bytes, self.length, self.kept_bytes)?;
        self.length += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if !self.kept
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::warn!(
                file = %self.path.display(),
                %error,
                "cannot delete a temporary snapshot file; retrying at the next start"
            );
        }
    }
}

/// Encrypts `plaintext` and writes it as one frame, which is synced in pieces if it is large. Returns the
/// number of bytes written.
pub(super) fn write(
    file: &mut BufWriter<Output>,
    cipher: &StorageCipher,
    aad: &[u8],
    plaintext: &[u8],
) -> io::Result<u64> {
    let body = cipher.encrypt(aad, plaintext);
    let length = u32::try_from(body.len()).map_err(|_| io::Error::other("a frame exceeds 4 GiB"))?;
    file.write_all(&length.to_be_bytes())?;
    file.write_all(&checksum(&body))?;
    for piece in body.chunks(SYNCED_PIECE_BYTES) {
        file.write_all(piece)?;
        if body.len() > SYNCED_PIECE_BYTES {
            file.flush()?;
            file.get_ref().file.sync_data()?;
        }
    }
    Ok(u64::from(length) + FRAME_HEADER_BYTES as u64)
}

/// Returns the body length from a frame header.
pub(super) fn read_length(header: &[u8; FRAME_HEADER_BYTES]) -> usize {
    let mut length = [0; 4];
    length.copy_from_slice(&header[..4]);
    u32::from_be_bytes(length) as usize
}

/// Reads the next frame, verifies its checksum and decrypts it.
pub(super) fn read(
    file: &mut impl Read,
    cipher: &StorageCipher,
    aad: &[u8],
    number: u64,
) -> Result<Vec<u8>, StorageError> {
    let what = || format!("cannot read frame {number} of the snapshot");
    let mut header = [0; FRAME_HEADER_BYTES];
    file.read_exact(&mut header).map_err(StorageError::io(what()))?;
    let length = read_length(&header);
    if length > FRAME_BYTES_MAX {
        return Err(StorageError::Corrupt(format!(
            "frame {number} of the snapshot has an invalid length of {length} bytes"
        )));
    }
    let mut body = vec![0; length];
    file.read_exact(&mut body).map_err(StorageError::io(what()))?;
    if checksum(&body) != header[4..] {
        return Err(StorageError::Corrupt(format!(
            "frame {number} of the snapshot has a wrong checksum"
        )));
    }
    cipher.decrypt(aad, &body, &format!("frame {number} of the snapshot"))
}
