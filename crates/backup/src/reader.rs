//! Reads and verifies a backup frame by frame.

use std::io::{self, Read};

use aws_lc_rs::digest::{Context, SHA256};
use kms_crypto::SecretBytes;
use kms_crypto::region::{RegionVerifyingKey, Signature};
use kms_crypto::wrap::{BackupId, BackupKey};
use prost::Message;

use crate::format::{
    CHECK_BYTES, FORMAT_VERSION, FRAME_BYTES_MAX, FRAME_HEADER_BYTES, Head, Kind, MAGIC, SEGMENT_MAGIC, Tail,
    check_of, signed_fields,
};

/// The reason why a backup cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    /// The file cannot be read.
    #[error("the file cannot be read: {0}")]
    Io(#[from] io::Error),
    /// The file is not a backup.
    #[error("the file is not a Concord KMS backup")]
    NotABackup,
    /// The file is not a segment.
    #[error("the file is not a Concord KMS log segment")]
    NotASegment,
    /// The header is not that of the segment that was expected.
    #[error("the file contains another segment than its name says")]
    OtherSegment,
    /// A frame passes its checksum, but the file's key does not decrypt it.
    #[error("frame {0} cannot be decrypted")]
    Undecryptable(u64),
    /// The entries of a segment are malformed, or are not those that its header names.
    #[error("the segment's entries do not match its header")]
    Entries,
    /// The backup has a newer format.
    #[error("the backup has format {0}, but this version reads formats up to {FORMAT_VERSION}: upgrade it")]
    Newer(u32),
    /// The file is truncated.
    #[error("the file is truncated in frame {frame}, which starts at byte {offset}")]
    Cut {
        /// The number of the incomplete frame.
        frame: u64,
        /// The frame's offset in the file.
        offset: u64,
    },
    /// A frame is corrupt, out of order, or from another backup.
    #[error("frame {frame}, at byte {offset}, is corrupt or out of place")]
    Frame {
        /// The number of the frame, starting at 0.
        frame: u64,
        /// The frame's offset in the file.
        offset: u64,
    },
    /// The file has extra bytes from this offset on.
    #[error("the file has extra data after the end of the backup, at byte {0}")]
    Surplus(u64),
    /// The frames are intact, but the signature is invalid.
    #[error("the signature is invalid: the backup was not created by the region that it names")]
    Signature,
}

/// The facts about a verified backup that need no secret.
#[derive(Debug, Clone, PartialEq)]
pub struct Checked {
    /// The backup's header.
    pub head: Head,
    /// The number of rows.
    pub rows: u64,
    /// The size of the file.
    pub bytes: u64,
}

/// Verifies a whole backup without decrypting it.
///
/// # Errors
/// Returns the first [`Damage`] and its position.
pub fn check(file: impl Read) -> Result<Checked, Damage> {
    let mut reader = Reader::open(file)?;
    while reader.next_frame()?.is_some() {}
    Ok(Checked {
        rows: reader.rows,
        bytes: reader.offset,
        head: reader.head,
    })
}

/// Reads a backup sequentially.
pub struct Reader<R> {
    file: R,
    head: Head,
    id: BackupId,
    next: u64,
    offset: u64,
    digest: Context,
    rows: u64,
    ended: bool,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// Fails if the file is not a readable backup, or if its header is damaged.
    pub fn open(file: R) -> Result<Self, Damage> {
        Self::open_as(file, *MAGIC, Damage::NotABackup)
    }

    /// Like [`Self::open`], for a segment.
    ///
    /// # Errors
    /// Fails if the file is not a readable segment, or if its header is damaged.
    pub fn open_segment(file: R) -> Result<Self, Damage> {
        Self::open_as(file, *SEGMENT_MAGIC, Damage::NotASegment)
    }

    fn open_as(mut file: R, expected: [u8; 8], other_file: Damage) -> Result<Self, Damage> {
        let mut preamble = [0; MAGIC.len() + 4];
        match file.read_exact(&mut preamble) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(other_file),
            read => read?,
        }

        let (magic, version) = preamble.split_at(MAGIC.len());
        if magic != expected {
            return Err(other_file);
        }
        match version.try_into().map_or(u32::MAX, u32::from_be_bytes) {
            1..=FORMAT_VERSION => {}
            newer => return Err(Damage::Newer(newer)),
        }

        let mut reader = Self {
            file,
            head: Head::default(),
            id: [0; 16],
            next: 0,
            offset: preamble.len() as u64,
            digest: Context::new(&SHA256),
            rows: 0,
            ended: false,
        };
        reader.digest.update(&preamble);

        let damaged = reader.damaged();
        let (kind, check, body) = reader.frame()?;
        let head = Head::decode(body.as_slice())
            .ok()
            .filter(|head| kind == Kind::Head && *head.magic() == expected);
        let head = head.and_then(|head| Some((<BackupId>::try_from(head.id.as_slice()).ok()?, head)));
        let Some((id, head)) = head.filter(|(id, _)| check_of(id, 0, kind, &body) == check) else {
            return Err(damaged);
        };
        reader.id = id;
        reader.head = head;
        Ok(reader)
    }

    /// Returns the unencrypted header.
    pub const fn head(&self) -> &Head {
        &self.head
    }

    /// Returns the file's id.
    pub const fn id(&self) -> BackupId {
        self.id
    }

    /// Like [`Self::next_frame`], but decrypts the frame.
    ///
    /// # Errors
    /// As [`Self::next_frame`], and if `key` does not decrypt the frame.
    pub fn next_plaintext(&mut self, key: &BackupKey) -> Result<Option<SecretBytes>, Damage> {
        let Some((number, encrypted)) = self.next_frame()? else {
            return Ok(None);
        };
        let plaintext = key.decrypt(number, &encrypted);
        plaintext.map(Some).map_err(|_| Damage::Undecryptable(number))
    }

    /// Returns the next encrypted frame and its number, or `None` at the end. The signature is checked only
    /// at the end, so do not trust any frame until this has returned `None`.
    ///
    /// # Errors
    /// Fails if a frame is damaged, the signature is invalid, or the file has extra bytes.
    pub fn next_frame(&mut self) -> Result<Option<(u64, Vec<u8>)>, Damage> {
        if self.ended {
            return Ok(None);
        }

        let number = self.next;
        let damaged = self.damaged();
        let digest = self.digest.clone().finish();
        let (kind, check, body) = self.frame()?;
        if check_of(&self.id, number, kind, &body) != check {
            return Err(damaged);
        }

        match kind {
            Kind::Encrypted => Ok(Some((number, body))),
            Kind::Head => Err(damaged),
            Kind::Tail => {
                let tail = Tail::decode(body.as_slice()).map_err(|_| damaged)?;
                self.end(&tail, digest.as_ref())?;
                Ok(None)
            }
        }
    }

    fn end(&mut self, tail: &Tail, digest: &[u8]) -> Result<(), Damage> {
        if self.file.read(&mut [0])? > 0 {
            return Err(Damage::Surplus(self.offset));
        }

        let key = self.head.signing_public.as_slice().try_into();
        let signature = tail.signature.as_slice().try_into();
        let (Ok(key), Ok(signature)) = (key, signature) else {
            return Err(Damage::Signature);
        };
        let signed = signed_fields(&self.id, tail.rows, digest);
        let verified = RegionVerifyingKey::from_bytes(key).verify(&signed, &Signature(signature));
        verified.map_err(|_| Damage::Signature)?;

        self.rows = tail.rows;
        self.ended = true;
        Ok(())
    }

    const fn damaged(&self) -> Damage {
        Damage::Frame {
            frame: self.next,
            offset: self.offset,
        }
    }

    /// Reads the next frame without verifying its checksum.
    fn frame(&mut self) -> Result<(Kind, [u8; CHECK_BYTES], Vec<u8>), Damage> {
        let cut = Damage::Cut {
            frame: self.next,
            offset: self.offset,
        };
        let mut header = [0; FRAME_HEADER_BYTES];
        if !try_fill(&mut self.file, &mut header)? {
            return Err(cut);
        }

        let kind = header[0];
        let rest = &header[1..];
        let (length, check) = rest.split_at(4);
        let length = length.try_into().map_or(u32::MAX, u32::from_be_bytes) as usize;
        let check = check.try_into().map_err(|_| self.damaged())?;
        if length > FRAME_BYTES_MAX {
            return Err(self.damaged());
        }
        let kind = Kind::from_byte(kind).ok_or(self.damaged())?;

        let mut body = vec![0; length];
        if !try_fill(&mut self.file, &mut body)? {
            return Err(cut);
        }

        self.digest.update(&header);
        self.digest.update(&body);
        self.next += 1;
        self.offset += (FRAME_HEADER_BYTES + length) as u64;
        Ok((kind, check, body))
    }
}

/// Fills `bytes`. Returns false if the file ends first.
fn try_fill(file: &mut impl Read, bytes: &mut [u8]) -> io::Result<bool> {
    match file.read_exact(bytes) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    }
}
