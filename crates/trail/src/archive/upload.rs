//! Uploads a trail, one object at a time. The trail's files are the queue, so an outage costs no memory.

use super::name::{HOUR_MS, hour_of};
use super::object::LINES_BYTES;
use super::source::valid_names;
use super::{Name, Object, Signer, Source, StoredArchive, Unread, await_listed};
use crate::{Digest, Trail, digest_of, link_of};
use kms_object_store::ErrorKind;
use std::io;
use std::sync::Arc;

/// The reason why an upload failed. The next attempt repeats it.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] kms_object_store::Error),
    /// The node's own files cannot be read.
    #[error("cannot read the audit trail for its archive: {0}")]
    Trail(#[from] io::Error),
}

/// The outcome of [`Uploader::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// An object was uploaded, and more lines are waiting.
    Behind,
    /// The archive has every line that the trail had when the step began.
    CaughtUp,
}

/// The end of the stream.
#[derive(Debug, Clone, Copy, Default)]
struct Cursor {
    /// The highest number of an object.
    number: u64,
    /// The sequence number and digest of the last line.
    line: u64,
    digest: Digest,
    until_ms: u64,
}

/// An object that is ready for its upload.
struct Packed {
    path: String,
    bytes: Vec<u8>,
    end: Cursor,
    step: Step,
}

/// Continues a node's stream.
pub struct Uploader {
    trail: Arc<Trail>,
    archive: StoredArchive,
    /// `None` until the end of the stream is found.
    cursor: Option<Cursor>,
    /// A failed upload may have been stored, so the same bytes are sent again.
    unconfirmed: Option<Packed>,
}

impl Uploader {
    /// Returns an uploader that has not contacted the store yet.
    pub const fn new(trail: Arc<Trail>, archive: StoredArchive) -> Self {
        Self {
            trail,
            archive,
            cursor: None,
            unconfirmed: None,
        }
    }

    /// Uploads the next object, even if there are no new lines. The future may be dropped at any point.
    ///
    /// # Errors
    /// See [`UploadError`].
    pub async fn step(&mut self, signer: &Signer, now_ms: u64) -> Result<Step, UploadError> {
        let cursor = match self.cursor {
            Some(cursor) => cursor,
            None => {
                Box::pin(self.await_last_upload(signer)).await?;
                let cursor = self.find_end(signer, now_ms).await?;
                self.advance(cursor).await?;
                cursor
            }
        };

        let is_repeated = self.unconfirmed.is_some();
        let packed = match self.unconfirmed.take() {
            Some(packed) => packed,
            None => {
                let signer = signer.clone();
                self.blocking(move |trail| pack(trail, &signer, cursor, now_ms))
                    .await?
            }
        };

        let path = packed.path.clone();
        let bytes = packed.bytes.clone();
        let end = packed.end;
        let step = packed.step;
        self.unconfirmed = Some(packed);
        if let Err(error) = self.archive.create(&path, bytes).await {
            if error.kind() == ErrorKind::AlreadyExists {
                self.cursor = None;
                self.unconfirmed = None;
            }
            return Err(error.into());
        }

        self.unconfirmed = None;
        self.advance(end).await?;
        Ok(if is_repeated { Step::Behind } else { step })
    }

    async fn advance(&mut self, cursor: Cursor) -> io::Result<()> {
        self.cursor = Some(cursor);
        self.blocking(move |trail| {
            if let Some(progress) = trail.archive_progress() {
                progress.save(cursor.line, cursor.until_ms);
            }
            Ok(())
        })
        .await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Trail) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let trail = Arc::clone(&self.trail);
        tokio::task::spawn_blocking(move || work(&trail)).await?
    }

    /// A node can restart before the bucket lists its last objects, and must not use their numbers again.
    async fn await_last_upload(&self, signer: &Signer) -> Result<(), UploadError> {
        if self.archive.location().is_bucket() {
            let saved = self.trail.status().archive.unwrap_or_default();
            await_listed(&self.archive, &signer.stream, saved.archived, saved.until_ms).await?;
        }
        Ok(())
    }

    /// Returns the digest of the stream's last line up to the object at `path`, which is number `line`. Returns
    /// `None` if that object was altered, or `key` has not signed it.
    async fn last_digest(&self, path: &str, line: u64, key: &str) -> Result<Option<Digest>, UploadError> {
        match self.archive.get(path).await? {
            Ok(stored) => {
                let object = Object::decode(path, &stored)
                    .ok()
                    .filter(|object| object.key() == key);
                Ok(object.map(|object| object.manifest.last_line))
            }
            // Uploads must not wait for a retrieval. Verification still shows whether the trail was rolled back.
            Err(Unread::Cold) => {
                let read = self.blocking(move |trail| trail.read(line)).await?;
                let digest = read.map(|(lines, _)| digest_of(first_line(&lines)));
                Ok(Some(digest.unwrap_or_default()))
            }
            Err(Unread::Damaged(_)) => Ok(None),
        }
    }

    /// Finds the newest object that the trail continues. That is the stream's last object, unless it was
    /// altered or the trail was rolled back. Later objects stay in place as evidence.
    async fn find_end(&self, signer: &Signer, now_ms: u64) -> Result<Cursor, UploadError> {
        let stream = &signer.stream;
        let key = Digest(*signer.key.verifying_key().as_bytes()).to_string();

        let mut hours = self.archive.folders(&stream.to_string()).await?;
        let mut names = Vec::new();
        let mut highest = 0;
        let present = hour_of(now_ms);
        while let Some(hour) = hours.pop() {
            let listed = self.archive.objects(&format!("{stream}/{hour}")).await?;
            names.extend(valid_names(&hour, &listed));
            // A clock that was ahead has left older objects in later folders.
            if hour > present && !hours.is_empty() {
                continue;
            }

            names.sort_unstable();
            while let Some(name) = names.pop() {
                let path = stream.path(&name);
                let line = name.next().saturating_sub(1);
                let Some(digest) = self.last_digest(&path, line, &key).await? else {
                    tracing::error!(%path, "an object of the audit archive was altered or forged");
                    continue;
                };

                highest = name.number.max(highest);
                let cursor = Cursor {
                    number: highest,
                    line,
                    digest,
                    until_ms: name.until_ms,
                };
                if self.blocking(move |trail| continues(trail, cursor)).await? {
                    return Ok(cursor);
                }
                if name.number == highest {
                    tracing::error!(%path, "the audit trail was rolled back: it differs from its archive");
                }
            }
        }

        Ok(Cursor {
            number: highest,
            ..Cursor::default()
        })
    }
}

/// Whether the trail has the cursor's line, or has only later lines because that one was deleted.
fn continues(trail: &Trail, cursor: Cursor) -> io::Result<bool> {
    let Some((lines, _)) = trail.read(cursor.line)? else {
        return Ok(cursor.line == 0);
    };
    let line = first_line(&lines);
    Ok(link_of(line).is_none_or(|link| link.sequence > cursor.line) || digest_of(line) == cursor.digest)
}

fn first_line(lines: &[u8]) -> &[u8] {
    lines.split(|byte| *byte == b'\n').next().unwrap_or_default()
}

/// Collects the lines after the cursor, as far as they are consecutive, are from one hour and fit an object.
fn pack(trail: &Trail, signer: &Signer, cursor: Cursor, now_ms: u64) -> io::Result<Packed> {
    let mut name = Name {
        number: cursor.number.saturating_add(1),
        first: cursor.line + 1,
        lines: 0,
        earliest_ms: now_ms,
        until_ms: now_ms,
    };
    let mut text = Vec::new();
    let mut last_start = None;

    let mut from = name.first;
    let last = trail.last();
    let mut step = Step::CaughtUp;
    'reading: while from <= last {
        let Some((lines, next)) = trail.read(from)? else {
            break;
        };
        for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            // A damaged line is archived as it is, under the number of its place. Verification reports it.
            let link = link_of(line).filter(|link| (from..next).contains(&link.sequence));
            let (sequence, ms) = link.map_or((from, name.until_ms), |link| (link.sequence, link.ms));
            if name.lines == 0 {
                name.first = sequence;
                name.earliest_ms = ms;
                name.until_ms = ms;
            } else if !is_next_in_object(&name, sequence, ms) || text.len() + line.len() > LINES_BYTES {
                step = Step::Behind;
                break 'reading;
            }

            last_start = Some(text.len());
            text.extend_from_slice(line);
            text.push(b'\n');
            name.lines += 1;
            name.earliest_ms = name.earliest_ms.min(ms);
            name.until_ms = name.until_ms.max(ms);
            from = sequence + 1;
        }
        from = from.max(next);
    }

    if step == Step::CaughtUp && now_ms / HOUR_MS == name.until_ms / HOUR_MS {
        name.until_ms = name.until_ms.max(now_ms);
    }

    let last_line = last_start.and_then(|start| text.get(start..text.len() - 1));
    let end = Cursor {
        number: name.number,
        line: name.next() - 1,
        digest: last_line.map_or(cursor.digest, digest_of),
        until_ms: name.until_ms,
    };
    Ok(Packed {
        path: signer.stream.path(&name),
        bytes: Object::encode(signer, &name, cursor.until_ms, end.digest, &text)?,
        end,
        step,
    })
}

/// Whether a line directly follows the lines of the object `name`, and was written in the same hour.
fn is_next_in_object(name: &Name, sequence: u64, ms: u64) -> bool {
    sequence == name.next() && ms / HOUR_MS == name.until_ms / HOUR_MS
}
