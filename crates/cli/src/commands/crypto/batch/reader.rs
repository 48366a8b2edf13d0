//! Reads the input on a thread of its own, and groups its lines into batches.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::path::Path;

use kms_text::count;
use tokio::sync::mpsc;

use super::entry::{BATCH_BYTES_MAX, Entry, LineError, LineFormat};
use super::lines::Lines;
use crate::failure::Failure;
use crate::payload;

/// The most items that a batch operation accepts.
pub(super) const BATCH_ITEMS_MAX: usize = 1_000;

/// Consecutive non-blank lines of the input.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    /// The number of input bytes up to the end of the last entry.
    pub(super) position: u64,
    /// The total size of the entries.
    bytes: usize,
}

/// The batches in input order. A failure to read is the last message.
pub(super) type Batches = mpsc::Receiver<Result<Batch, Failure>>;

/// The input file, or standard input.
pub(super) struct Source {
    file: File,
    /// The start of the message for a failure to read.
    cannot_read: String,
}

impl Source {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let (file, cannot_read) = if payload::is_standard(path) {
            // The descriptor is read directly, because `Stdin` would keep plaintexts in its buffer.
            let file = io::stdin().as_fd().try_clone_to_owned().map(File::from);
            (file, "cannot read standard input".to_owned())
        } else {
            (File::open(path), format!("cannot read {}", path.display()))
        };
        let file = file.map_err(Failure::local(&cannot_read))?;
        Ok(Self { file, cannot_read })
    }

    /// Returns the size of the input, if it is a regular file.
    pub(super) fn length(&self) -> Option<u64> {
        let metadata = self.file.metadata().ok()?;
        metadata.is_file().then_some(metadata.len())
    }

    pub(super) fn is_terminal(&self) -> bool {
        self.file.is_terminal()
    }

    /// Starts the thread. It ends with the input, or when the batches are no longer received.
    pub(super) fn start(self, format: LineFormat, from_line: u64) -> Batches {
        let (sender, batches) = mpsc::channel(1);
        std::thread::spawn(move || {
            let send = |batch| sender.blocking_send(Ok(batch)).is_ok();
            let is_stream = self.length().is_none();
            if let Err(error) = read(Lines::new(self.file), &format, from_line, is_stream, send) {
                let _ = sender.blocking_send(Err(Failure::local(self.cannot_read)(error)));
            }
        });
        batches
    }
}

/// Passes the lines from `from_line` on to `send` in batches, until `send` returns false. Fails if the input
/// ends before `from_line`.
fn read(
    mut lines: Lines<impl io::Read>,
    format: &LineFormat,
    from_line: u64,
    is_stream: bool,
    mut send: impl FnMut(Batch) -> bool,
) -> io::Result<()> {
    let mut flush = |batch: &mut Batch| batch.entries.is_empty() || send(std::mem::take(batch));
    let mut batch = Batch::default();

    while lines.fill()? {
        while let Some(line) = lines.next_buffered() {
            let entry = match line {
                _ if lines.number < from_line => continue,
                Ok(text) if text.trim().is_empty() => continue,
                Ok(text) => Entry::parse(lines.number, &text, format),
                Err(reason) => Entry::failed(lines.number, LineError::malformed(reason)),
            };

            let bytes = entry.bytes();
            let is_full = batch.entries.len() == BATCH_ITEMS_MAX || batch.bytes + bytes > BATCH_BYTES_MAX;
            if is_full {
                let wants_more = flush(&mut batch);
                if !wants_more {
                    return Ok(());
                }
            }
            batch.entries.push(entry);
            batch.bytes += bytes;
            batch.position = lines.position;
        }

        // The writer of a pipe may wait for these results before it writes more.
        if is_stream {
            let wants_more = flush(&mut batch);
            if !wants_more {
                return Ok(());
            }
        }
    }

    // A run that was interrupted after its last result resumes at the line after the last.
    if from_line > lines.number + 1 {
        let length = count(lines.number, "line");
        let text = format!("it has only {length}, but --from-line is {from_line}");
        return Err(io::Error::other(text));
    }
    flush(&mut batch);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::entry::{Content, Context};
    use super::{Batch, LineFormat, Lines, read};

    /// Returns the first line number and the length of each batch.
    fn batches(input: &str, from_line: u64) -> Vec<(u64, usize)> {
        let format = LineFormat {
            content: Content::Plaintext,
            is_text: true,
            added_context: Context::new(),
        };
        let mut found = Vec::new();
        let keep = |batch: Batch| {
            found.push((batch.entries[0].line, batch.entries.len()));
            true
        };
        read(Lines::new(input.as_bytes()), &format, from_line, false, keep).unwrap();
        found
    }

    fn line(plaintext_bytes: usize) -> String {
        format!("{{\"Plaintext\":\"{}\"}}\n", "x".repeat(plaintext_bytes))
    }

    #[test]
    fn batches_are_limited_by_count_and_by_size() {
        assert_eq!(
            batches(&line(32).repeat(2_001), 1),
            [(1, 1_000), (1_001, 1_000), (2_001, 1)]
        );
        assert_eq!(batches(&line(4_096).repeat(23), 1), [(1, 11), (12, 11), (23, 1)]);
    }

    #[test]
    fn blank_and_skipped_lines_keep_their_numbers() {
        let input = format!("{0} \r\n{0}{0}\n", line(1));
        assert_eq!(batches(&input, 1), [(1, 3)]);
        assert_eq!(batches(&input, 2), [(3, 2)]);
        assert_eq!(batches(&input, 5), []);
    }
}
