//! Splits a stream of UTF-8 or UTF-16 text into numbered lines, in one fixed buffer that is zeroized.

use std::io::{self, Read};

use zeroize::Zeroizing;

/// The longest line, and the size of the buffer. It is even, so that no UTF-16 unit is split.
const LINE_BYTES_MAX: usize = 256 << 10;

/// The byte-order mark and the line feed of an encoding.
#[derive(Clone, Copy)]
struct Encoding {
    mark: &'static [u8],
    line_feed: &'static [u8],
}

const UTF8: Encoding = Encoding {
    mark: b"",
    line_feed: b"\n",
};
const UTF16: [Encoding; 2] = [
    Encoding {
        mark: b"\xff\xfe",
        line_feed: b"\n\0",
    },
    Encoding {
        mark: b"\xfe\xff",
        line_feed: b"\0\n",
    },
];

/// A line's text, or the reason why it cannot be read.
pub(super) type Line = Result<Zeroizing<String>, &'static str>;

/// The lines of a stream. The caller alternates between [`Self::next_buffered`] and [`Self::fill`], and so
/// knows when it is about to wait for input.
pub(super) struct Lines<R> {
    source: R,
    buffer: Zeroizing<Vec<u8>>,
    /// The bounds of the bytes in `buffer` that have not been returned.
    start: usize,
    end: usize,
    encoding: Encoding,
    /// Whether the beginning of the current line was discarded, because the line exceeds the buffer.
    is_too_long: bool,
    is_at_end: bool,
    /// The number of the last line that was returned, starting at 1.
    pub(super) number: u64,
    /// The number of bytes up to the end of that line.
    pub(super) position: u64,
}

impl<R: Read> Lines<R> {
    pub(super) fn new(source: R) -> Self {
        Self {
            source,
            buffer: Zeroizing::new(vec![0; LINE_BYTES_MAX]),
            start: 0,
            end: 0,
            encoding: UTF8,
            is_too_long: false,
            is_at_end: false,
            number: 0,
            position: 0,
        }
    }

    /// Returns the next line with its line end, if the buffer has all of it.
    pub(super) fn next_buffered(&mut self) -> Option<Line> {
        let unread = &self.buffer[self.start..self.end];
        let line_feed = self.encoding.line_feed;
        let units = match line_feed {
            [byte] => unread.iter().position(|found| found == byte),
            _ => unread
                .as_chunks::<2>()
                .0
                .iter()
                .position(|unit| unit == line_feed),
        };
        let length = match units {
            Some(units) => (units + 1) * line_feed.len(),
            None if self.is_at_end && (self.is_too_long || !unread.is_empty()) => unread.len(),
            None => return None,
        };
        let was_too_long = std::mem::take(&mut self.is_too_long);
        let line = if was_too_long {
            Err("the line is longer than 256 KiB: put each JSON object on a line of its own")
        } else {
            decode(self.encoding, &unread[..length])
        };
        self.start += length;
        self.position += length as u64;
        self.number += 1;
        Some(line)
    }

    /// Reads more input, once [`Self::next_buffered`] has returned `None`. Returns false if no line is left.
    pub(super) fn fill(&mut self) -> io::Result<bool> {
        if self.is_at_end {
            return Ok(false);
        }
        if self.end - self.start == LINE_BYTES_MAX {
            (self.is_too_long, self.start) = (true, self.end);
            self.position += LINE_BYTES_MAX as u64;
        }
        self.buffer.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        match self.source.read(&mut self.buffer[self.end..]) {
            Ok(0) => self.is_at_end = true,
            Ok(length) => self.end += length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        if self.position == 0 {
            let is_marked = |encoding: &Encoding| self.buffer[..self.end].starts_with(encoding.mark);
            self.encoding = UTF16.into_iter().find(is_marked).unwrap_or(UTF8);
        }
        Ok(true)
    }
}

fn decode(encoding: Encoding, line: &[u8]) -> Line {
    // Concatenated files can have a mark at the start of any line.
    let line = line.strip_prefix(encoding.mark).unwrap_or(line);
    let marked = Zeroizing::new([encoding.mark, line].concat());
    match kms_text::decode(&marked).map(Zeroizing::new) {
        // UTF-16 without a mark is often valid UTF-8, but with NUL characters, which JSON never has.
        Ok(text) if !text.contains('\0') => Ok(text),
        _ => Err("the line is not UTF-8 text: save the file as UTF-8"),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::{LINE_BYTES_MAX, Lines};

    /// Returns one byte at a time, like the slowest pipe.
    struct Trickle<'a>(&'a [u8]);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            self.0.read(&mut buffer[..1])
        }
    }

    fn read(source: impl Read) -> Vec<Result<String, &'static str>> {
        let (mut lines, mut found) = (Lines::new(source), Vec::new());
        while lines.fill().unwrap() {
            while let Some(line) = lines.next_buffered() {
                found.push(line.map(|text| text.trim().to_owned()));
            }
        }
        assert_eq!(lines.number, found.len() as u64);
        found
    }

    fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn every_encoding_gives_the_same_lines() {
        // In UTF-16, the second line has the bytes of a line feed across two units, in both byte orders.
        let text = "\u{feff}größe\r\n\u{a15}\u{100}\u{a15}\n\n\u{feff}🔑";
        let expected = ["größe", "\u{a15}\u{100}\u{a15}", "", "🔑"].map(|line| Ok(line.to_owned()));
        for bytes in [
            text.as_bytes().to_vec(),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(read(bytes.as_slice()), expected);
            assert_eq!(read(Trickle(&bytes)), expected);
        }
        assert_eq!(read(&b""[..]), []);
    }

    #[test]
    fn unreadable_line_does_not_affect_the_others() {
        let long = vec![b'x'; 2 * LINE_BYTES_MAX];
        let found = read(
            [&long[..], b"\na\ngr\xf6\xdfe\n{\0}\0\nb\n", &long]
                .concat()
                .as_slice(),
        );
        let causes = ["256 KiB", "a", "not UTF-8", "not UTF-8", "b", "256 KiB"];
        assert_eq!(found.len(), causes.len());
        for (line, cause) in found.into_iter().zip(causes) {
            match line {
                Ok(text) => assert_eq!(text, cause),
                Err(message) => assert!(cause.len() > 1 && message.contains(cause), "{message}"),
            }
        }
    }
}
