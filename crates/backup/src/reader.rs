//! Reading a backup, frame by frame. What is wrong is named with its place.

use std::io::{self, Read};

use kms_crypto::region::{RegionVerifyingKey, Signature};
use kms_crypto::wrap::BackupId;
use prost::Message;
use sha2::{Digest, Sha256};

use crate::format::{
    CHECK_BYTES, FORMAT_VERSION, FRAME_BYTES_MAX, FRAME_HEADER_BYTES, Head, Kind, MAGIC, Tail, check_of,
    signed_fields,
};

/// What is wrong with a backup.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    /// The file cannot be read.
    #[error("the file cannot be read: {0}")]
    Io(#[from] io::Error),
    /// The file is something else.
    #[error("the file is not a Concord KMS backup")]
    NotABackup,
    /// A later version has made it.
    #[error("the backup has format {0}, but this version reads formats up to {FORMAT_VERSION}: upgrade it")]
    Newer(u32),
    /// The file ends too early.
    #[error("the file is truncated in frame {frame}, which starts at byte {offset}")]
    Cut {
        /// The frame that is not whole.
        frame: u64,
        /// Where it begins.
        offset: u64,
    },
    /// A frame is not what was written there.
    #[error("frame {frame}, at byte {offset}, is corrupt or out of place")]
    Frame {
        /// Its number, from 0.
        frame: u64,
        /// Where it begins.
        offset: u64,
    },
    /// Something follows the end.
    #[error("the file has extra data after the end of the backup, at byte {0}")]
    Surplus(u64),
    /// The frames are whole, and their region has not signed them.
    #[error("the signature is invalid: the backup was not created by the region that it names")]
    Signature,
}

/// What a backup has shown without any secret.
#[derive(Debug, Clone, PartialEq)]
pub struct Checked {
    /// Its head.
    pub head: Head,
    /// Rows in it.
    pub rows: u64,
    /// Its length.
    pub bytes: u64,
}

/// Reads a backup to its end, without any secret.
///
/// # Errors
/// [`Damage`], with the place.
pub fn check(file: impl Read) -> Result<Checked, Damage> {
    let mut reader = Reader::open(file)?;
    while reader.next_frame()?.is_some() {}
    Ok(Checked {
        rows: reader.rows,
        bytes: reader.offset,
        head: reader.head,
    })
}

/// A backup that is being read.
pub struct Reader<R> {
    file: R,
    head: Head,
    id: BackupId,
    next: u64,
    offset: u64,
    digest: Sha256,
    rows: u64,
    ended: bool,
}

impl<R: Read> Reader<R> {
    /// Reads the head.
    ///
    /// # Errors
    /// [`Damage`].
    pub fn open(mut file: R) -> Result<Self, Damage> {
        let mut preamble = [0; MAGIC.len() + 4];
        match file.read_exact(&mut preamble) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(Damage::NotABackup),
            read => read?,
        }
        let (magic, version) = preamble.split_at(MAGIC.len());
        if magic != MAGIC {
            return Err(Damage::NotABackup);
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
            digest: Sha256::new(),
            rows: 0,
            ended: false,
        };
        reader.digest.update(preamble);
        let damaged = reader.damaged();
        let (kind, check, body) = reader.frame()?;
        let head = Head::decode(body.as_slice()).ok().filter(|_| kind == Kind::Head);
        let head = head.and_then(|head| Some((<BackupId>::try_from(head.id.as_slice()).ok()?, head)));
        let Some((id, head)) = head.filter(|(id, _)| check_of(id, 0, kind, &body) == check) else {
            return Err(damaged);
        };
        (reader.id, reader.head) = (id, head);
        Ok(reader)
    }

    /// What everybody may read.
    pub const fn head(&self) -> &Head {
        &self.head
    }

    /// The next sealed frame, with its number; none after the last, when the signature is right and nothing follows. What was read
    /// before may be another one's work until then.
    ///
    /// # Errors
    /// [`Damage`].
    pub fn next_frame(&mut self) -> Result<Option<(u64, Vec<u8>)>, Damage> {
        if self.ended {
            return Ok(None);
        }
        let (number, damaged) = (self.next, self.damaged());
        let digest = self.digest.clone().finalize().into();
        let (kind, check, body) = self.frame()?;
        if check_of(&self.id, number, kind, &body) != check {
            return Err(damaged);
        }
        match kind {
            Kind::Sealed => Ok(Some((number, body))),
            Kind::Head => Err(damaged),
            Kind::Tail => {
                let tail = Tail::decode(body.as_slice()).map_err(|_| damaged)?;
                self.end(&tail, &digest)?;
                Ok(None)
            }
        }
    }

    fn end(&mut self, tail: &Tail, digest: &[u8; 32]) -> Result<(), Damage> {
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
        (self.rows, self.ended) = (tail.rows, true);
        Ok(())
    }

    const fn damaged(&self) -> Damage {
        Damage::Frame {
            frame: self.next,
            offset: self.offset,
        }
    }

    /// The next frame, whatever its check says.
    fn frame(&mut self) -> Result<(Kind, [u8; CHECK_BYTES], Vec<u8>), Damage> {
        let cut = Damage::Cut {
            frame: self.next,
            offset: self.offset,
        };
        let mut header = [0; FRAME_HEADER_BYTES];
        if !read_whole(&mut self.file, &mut header)? {
            return Err(cut);
        }
        let (kind, rest) = (header[0], &header[1..]);
        let (length, check) = rest.split_at(4);
        let length = length.try_into().map_or(u32::MAX, u32::from_be_bytes) as usize;
        let check = check.try_into().map_err(|_| self.damaged())?;
        let kind = Kind::from_byte(kind).filter(|_| length <= FRAME_BYTES_MAX);
        let kind = kind.ok_or(self.damaged())?;
        let mut body = vec![0; length];
        if !read_whole(&mut self.file, &mut body)? {
            return Err(cut);
        }
        self.digest.update(header);
        self.digest.update(&body);
        self.next += 1;
        self.offset += (FRAME_HEADER_BYTES + length) as u64;
        Ok((kind, check, body))
    }
}

/// Whether the file had as many bytes.
fn read_whole(file: &mut impl Read, bytes: &mut [u8]) -> io::Result<bool> {
    match file.read_exact(bytes) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    }
}
