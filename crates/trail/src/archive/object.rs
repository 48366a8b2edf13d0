//! The contents of an object: a signed manifest on the first line, and then unchanged lines of a trail, all
//! compressed with gzip.

use super::{Name, Stream};
use crate::{Digest, Hex, digest_of};
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use kms_crypto::Fields;
use kms_crypto::region::{RegionSigningKey, RegionVerifyingKey, Signature};
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};
use std::sync::Arc;

/// The size at which an object takes no more lines, before compression.
pub(super) const LINES_BYTES: usize = 4 << 20;

/// The size limit of an object that is read, both before and after decompression.
pub(super) const OBJECT_BYTES_MAX: u64 = 16 << 20;

/// The node that writes a stream, with its region's key.
#[derive(Clone)]
pub struct Signer {
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the region.
    pub region: String,
    /// The node's stream.
    pub stream: Stream,
    /// The signing key of the stream's incarnation.
    pub key: Arc<RegionSigningKey>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FirstLine {
    archive_manifest: Manifest,
}

/// The signed description of an object.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    cluster: String,
    pub(super) region: String,
    /// The object's path in the region's archive.
    path: String,
    /// The `until_ms` of the previous object, or 0. It shows whether missing objects precede a time range.
    pub(super) after_ms: u64,
    /// The digest of everything after the manifest.
    sha256: Digest,
    /// The digest of the stream's last line so far.
    pub(super) last_line: Digest,
    key: Hex<32>,
    signature: Hex<64>,
}

impl Manifest {
    fn signed_fields(&self) -> Fields {
        Fields::new("concord.kms/v1/audit-archive")
            .text(&self.cluster)
            .text(&self.region)
            .text(&self.path)
            .number(self.after_ms)
            .bytes(&self.sha256.0)
            .bytes(&self.last_line.0)
    }
}

/// An object that is intact, and was signed for its path by the key that it names.
#[derive(Debug)]
pub(crate) struct Object {
    pub(super) manifest: Manifest,
    /// The lines, each with its newline.
    pub(crate) text: Vec<u8>,
}

impl Object {
    /// Returns the bytes to store for an object.
    pub(crate) fn encode(
        signer: &Signer,
        name: &Name,
        after_ms: u64,
        last_line: Digest,
        text: &[u8],
    ) -> io::Result<Vec<u8>> {
        let mut manifest = Manifest {
            cluster: signer.cluster.clone(),
            region: signer.region.clone(),
            path: signer.stream.path(name),
            after_ms,
            sha256: digest_of(text),
            last_line,
            key: Hex(*signer.key.verifying_key().as_bytes()),
            signature: Hex([0; 64]),
        };
        let signature = signer.key.sign(&manifest.signed_fields());
        manifest.signature = Hex(signature.map_err(io::Error::other)?.0);
        let first_line = serde_json::to_vec(&FirstLine {
            archive_manifest: manifest,
        })?;
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        for part in [first_line.as_slice(), b"\n", text] {
            encoder.write_all(part)?;
        }
        encoder.finish()
    }

    /// Checks the bytes that are stored at `path`. An error describes how they were altered.
    pub(crate) fn decode(path: &str, stored: &[u8]) -> Result<Self, String> {
        let altered = |how: &str| format!("the object was altered: {how}");

        let mut text = Vec::new();
        // Like `zcat`, this reads gzip members that were appended.
        let mut decoder = MultiGzDecoder::new(stored).take(OBJECT_BYTES_MAX);
        decoder
            .read_to_end(&mut text)
            .map_err(|_| altered("it cannot be decompressed"))?;

        let length = text.iter().position(|byte| *byte == b'\n');
        let first_line: Vec<u8> = text.drain(..length.map_or(0, |length| length + 1)).collect();
        // Comparing the encodings rejects added members, which the signature would not cover.
        let is_exact = |parsed: &FirstLine| {
            serde_json::to_vec(parsed)
                .is_ok_and(|json| first_line.strip_suffix(b"\n") == Some(json.as_slice()))
        };
        let parsed = serde_json::from_slice(&first_line).ok().filter(is_exact);
        let manifest = parsed
            .ok_or_else(|| altered("it has no valid manifest"))?
            .archive_manifest;

        let key = RegionVerifyingKey::from_bytes(manifest.key.0);
        let signature = Signature(manifest.signature.0);
        if key.verify(&manifest.signed_fields(), &signature).is_err() {
            return Err(altered("its signature does not match its manifest"));
        }
        if manifest.sha256 != digest_of(&text) {
            return Err(altered("its records do not match its manifest"));
        }
        if manifest.path != path {
            return Err(format!(
                "the object was moved or replaced: it was written as {:?}",
                manifest.path
            ));
        }

        Ok(Self { manifest, text })
    }

    /// Returns the key that signed the object, as hexadecimal digits.
    pub(super) fn key(&self) -> String {
        Digest(self.manifest.key.0).to_string()
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &[u8]> {
        let lines = self.text.split(|byte| *byte == b'\n');
        lines.filter(|line| !line.is_empty())
    }
}
