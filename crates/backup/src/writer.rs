//! Produces a backup as a sequence of pieces. The caller writes them to the file in order.

use aws_lc_rs::digest::{Context, SHA256};
use kms_crypto::Fields;
use kms_crypto::region::Signature;
use kms_crypto::wrap::BackupId;
use prost::Message;

use crate::format::{FORMAT_VERSION, Head, Kind, Tail, check_of, signed_fields};

/// A backup or a segment that is being written.
pub struct Writer {
    id: BackupId,
    next: u64,
    rows: u64,
    digest: Context,
}

impl Writer {
    /// Starts a backup whose header has the id `id`. Returns the writer and the first piece of the file.
    pub fn begin(id: BackupId, head: &Head) -> (Self, Vec<u8>) {
        let mut writer = Self {
            id,
            next: 0,
            rows: 0,
            digest: Context::new(&SHA256),
        };
        let mut piece = [&head.magic()[..], &FORMAT_VERSION.to_be_bytes()].concat();
        writer.digest.update(&piece);
        piece.extend(writer.frame(Kind::Head, &head.encode_to_vec()));
        (writer, piece)
    }

    /// Returns the number of the next frame, which its encryption must authenticate.
    pub const fn next_frame(&self) -> u64 {
        self.next
    }

    /// Returns the piece for an encrypted frame that holds `rows` rows.
    pub fn encrypted_frame(&mut self, rows: u64, body: &[u8]) -> Vec<u8> {
        self.rows += rows;
        self.frame(Kind::Encrypted, body)
    }

    /// Returns the last piece, which holds the region's signature.
    ///
    /// # Errors
    /// Returns the error of `sign`.
    pub fn end<E>(mut self, sign: impl FnOnce(&Fields) -> Result<Signature, E>) -> Result<Vec<u8>, E> {
        let digest = self.digest.clone().finish();
        let signature = sign(&signed_fields(&self.id, self.rows, digest.as_ref()))?;
        let tail = Tail {
            rows: self.rows,
            signature: signature.0.to_vec(),
        };
        Ok(self.frame(Kind::Tail, &tail.encode_to_vec()))
    }

    fn frame(&mut self, kind: Kind, body: &[u8]) -> Vec<u8> {
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let check = check_of(&self.id, self.next, kind, body);
        let frame = [&[kind as u8], &length.to_be_bytes()[..], &check, body].concat();
        self.next += 1;
        self.digest.update(&frame);
        frame
    }
}
