//! Splits a client's bytes into frames.
//!
//! A frame has a sequence number, the lengths of its options and its body, the options and the body. The
//! options are the name of the client's module file, and have no effect.

use crate::Error;
use crate::wire::Reader;

/// The size limit of a request. A program that signs more data passes it in parts.
pub const BODY_BYTES_MAX: usize = 4 << 20;

const OPTIONS_BYTES_MAX: usize = 4 << 10;

const HEADER_BYTES: usize = 12;

/// How much of an oversized body is kept. That includes the call and its session.
const KEPT_BYTES: usize = 32;

/// One request.
pub struct Frame {
    /// The number that the response repeats, by which the client's threads recognize their own.
    pub(crate) sequence: u32,
    pub(crate) body: Vec<u8>,
    /// Whether the body exceeds [`BODY_BYTES_MAX`], so that `body` is only its start.
    pub(crate) is_oversized: bool,
}

/// The bytes that have arrived since the last complete frame. It never reserves memory for bytes that a
/// header only announces.
#[derive(Default)]
pub struct Frames {
    buffer: Vec<u8>,
    /// How many bytes of an oversized body are yet to be discarded.
    skipping: usize,
}

impl Frames {
    /// Adds bytes from the client. Call [`Self::pop`] until it returns `None` before adding more.
    pub fn push(&mut self, bytes: &[u8]) {
        let skipped = self.skipping.min(bytes.len());
        self.skipping -= skipped;
        self.buffer.extend_from_slice(&bytes[skipped..]);
    }

    /// Removes the next frame, if it is complete.
    ///
    /// An oversized frame is returned as soon as its start has arrived, and its remainder is discarded.
    /// Closing the connection instead would be final, because a client never reconnects.
    ///
    /// # Errors
    /// If the header is not one that p11-kit would send. The connection is then unusable.
    pub fn pop(&mut self) -> Result<Option<Frame>, Error> {
        if self.buffer.len() < HEADER_BYTES {
            return Ok(None);
        }
        let mut header = Reader(&self.buffer);
        let sequence = header.u32()?;
        let options_bytes = header.u32()? as usize;
        let body_bytes = header.u32()? as usize;
        if options_bytes > OPTIONS_BYTES_MAX {
            return Err(Error::Malformed);
        }

        let is_oversized = body_bytes > BODY_BYTES_MAX;
        let start = HEADER_BYTES + options_bytes;
        let kept = if is_oversized { KEPT_BYTES } else { body_bytes };
        let Some(body) = self.buffer.get(start..start + kept).map(<[u8]>::to_vec) else {
            return Ok(None);
        };

        let arrived = body_bytes.min(self.buffer.len() - start);
        self.skipping = body_bytes - arrived;
        self.buffer.drain(..start + arrived);
        Ok(Some(Frame {
            sequence,
            body,
            is_oversized,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Writer;

    fn header(sequence: u32, options_bytes: usize, body_bytes: usize) -> Writer {
        Writer::default()
            .u32(sequence)
            .length(options_bytes)
            .length(body_bytes)
    }

    #[test]
    fn frames_are_the_same_however_their_bytes_arrive() {
        let bytes = [header(16, 2, 3).raw(b"mo123").0, header(17, 0, 0).0].concat();

        for size in 1..=bytes.len() {
            let (mut frames, mut found) = (Frames::default(), Vec::new());
            for chunk in bytes.chunks(size) {
                frames.push(chunk);
                while let Some(frame) = frames.pop().unwrap() {
                    found.push((frame.sequence, frame.body));
                }
            }
            assert_eq!(found, [(16, b"123".to_vec()), (17, Vec::new())]);
        }
    }

    #[test]
    fn announced_bytes_reserve_no_memory() {
        for body_bytes in [BODY_BYTES_MAX, BODY_BYTES_MAX + 1, u32::MAX as usize] {
            let mut frames = Frames::default();
            frames.push(&header(16, 0, body_bytes).raw(&[0; KEPT_BYTES]).0);

            let is_refused = frames.pop().unwrap().is_some_and(|frame| frame.is_oversized);
            assert_eq!(is_refused, body_bytes > BODY_BYTES_MAX);
            assert!(frames.buffer.capacity() < 100);
        }
    }

    #[test]
    fn oversized_body_is_discarded_and_the_next_frame_is_read() {
        let oversized = header(16, 0, BODY_BYTES_MAX + 1).raw(&vec![7; BODY_BYTES_MAX + 1]);
        let bytes = [oversized.0, header(17, 0, 1).byte(9).0].concat();

        let (mut frames, mut found) = (Frames::default(), Vec::new());
        for chunk in bytes.chunks(1_000) {
            frames.push(chunk);
            while let Some(frame) = frames.pop().unwrap() {
                found.push((frame.is_oversized, frame.body));
            }
        }
        assert_eq!(found, [(true, vec![7; KEPT_BYTES]), (false, vec![9])]);
        assert!(frames.buffer.capacity() <= 2_000);
    }

    #[test]
    fn oversized_options_end_the_connection() {
        let mut frames = Frames::default();
        frames.push(&header(16, OPTIONS_BYTES_MAX + 1, 0).0);

        assert_eq!(frames.pop().err(), Some(Error::Malformed));
    }
}
