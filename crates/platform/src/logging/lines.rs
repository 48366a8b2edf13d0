//! A bounded queue of log lines, written by a dedicated thread. If the output stalls or closes, lines are
//! dropped and counted, and the threads that log are not blocked.

use std::collections::VecDeque;
use std::io::{
    Write, {self},
};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The capacity of the queue.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// How long a flush waits for the queue to drain.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Lines {
    waiting: Mutex<Waiting>,
    changed: Condvar,
    lost: AtomicU64,
}

struct Waiting {
    lines: VecDeque<String>,
    bytes: usize,
    /// Whether the writer has written every queued line.
    idle: bool,
}

impl Lines {
    pub(super) const fn new() -> Self {
        Self {
            waiting: Mutex::new(Waiting {
                lines: VecDeque::new(),
                bytes: 0,
                idle: true,
            }),
            changed: Condvar::new(),
            lost: AtomicU64::new(0),
        }
    }

    pub(super) fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enqueue(&self, line: String) {
        let mut waiting = self.waiting();
        if waiting.bytes + line.len() > WAITING_BYTES_MAX {
            self.lost.fetch_add(1, Ordering::Relaxed);
            return;
        }
        waiting.bytes += line.len();
        waiting.lines.push_back(line);
        waiting.idle = false;
        self.changed.notify_all();
    }

    pub(super) fn flush_all(&self) {
        let changed = &self.changed;
        drop(changed.wait_timeout_while(self.waiting(), FLUSH_TIMEOUT, |waiting| !waiting.idle));
    }

    /// Runs the writer thread. Its warning about dropped lines goes through the queue like any other line.
    pub(super) fn run_writer(&self, mut output: impl Write) {
        let mut reported = 0;
        let mut failed = false;
        let mut waiting = self.waiting();
        loop {
            if let Some(line) = waiting.lines.pop_front() {
                waiting.bytes -= line.len();
                drop(waiting);

                // A failed write may have left a partial line, so start a new one.
                let begin: &[u8] = if failed { b"\n" } else { b"" };
                let written = output
                    .write_all(begin)
                    .and_then(|()| output.write_all(line.as_bytes()));
                failed = written.is_err();
                self.lost.fetch_add(failed.into(), Ordering::Relaxed);

                waiting = self.waiting();
                continue;
            }

            let lost = self.lost();
            if lost > reported && !failed {
                drop(waiting);
                reported = lost;
                tracing::warn!(
                    lost,
                    "log lines were dropped before this one; `lost` is the total since the process started"
                );
                waiting = self.waiting();
                continue;
            }

            waiting.idle = true;
            self.changed.notify_all();
            waiting = self.changed.wait(waiting).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

/// Expects one complete event per `write`, which is how the formatter calls it.
impl Write for &Lines {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        // Escape line breaks, so that a logged value cannot forge another log line.
        let event_text = String::from_utf8_lossy(event);
        let line = event_text.trim_end().replace('\n', "\\n").replace('\r', "\\r");
        self.enqueue(format!("{}\n", kms_text::escape_for_terminal(&line)));
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::LONG_WAIT;
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::thread;
    use std::time::Instant;

    /// An output that accepts one line per permit, and fails once the permit sender is dropped.
    struct Reader {
        permits: Receiver<()>,
        taken: Sender<String>,
    }

    impl Write for Reader {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            self.permits.recv().map_err(|_| io::ErrorKind::BrokenPipe)?;
            let _ = self.taken.send(String::from_utf8_lossy(line).into_owned());
            Ok(line.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn stalled() -> (&'static Lines, Sender<()>, Receiver<String>) {
        let ((permit, permits), (taken, written)) = (channel(), channel());
        let lines: &Lines = Box::leak(Box::new(Lines::new()));
        thread::spawn(move || lines.run_writer(Reader { permits, taken }));
        (lines, permit, written)
    }

    /// Flushes until the queue is empty. A single flush may give up on a slow machine.
    fn drain(lines: &Lines) {
        let deadline = Instant::now() + LONG_WAIT;
        while !lines.waiting().idle {
            assert!(Instant::now() < deadline, "the writer does not finish");
            lines.flush_all();
        }
    }

    fn log(mut lines: &Lines, text: &str) {
        lines.write_all(text.as_bytes()).unwrap();
    }

    #[test]
    fn control_characters_in_an_event_are_escaped() {
        let (lines, permit, written) = stalled();
        log(lines, "agent=\u{9b}2J\u{202e}\rforged\n");
        permit.send(()).unwrap();
        assert_eq!(written.recv().unwrap(), "agent=\\u009b2J\\u202e\\rforged\n");
    }

    #[test]
    fn stalled_reader_bounds_the_queue_and_counts_dropped_lines() {
        let (lines, permit, written) = stalled();
        let line = "x".repeat(9_999) + "\n";
        for _ in 0..1_000 {
            log(lines, &line);
        }
        assert!(lines.waiting().bytes <= WAITING_BYTES_MAX);
        let lost = lines.lost();
        for _ in 0..1_000 {
            permit.send(()).unwrap();
        }
        drain(lines);
        let all: Vec<String> = written.try_iter().collect();
        assert_eq!(all.len() as u64 + lost, 1_000);
        assert!(all.len() >= WAITING_BYTES_MAX / line.len() && all.iter().all(|one| *one == line));
        log(lines, "there is room again\n");
        drain(lines);
        assert_eq!(written.try_iter().last().unwrap(), "there is room again\n");
    }

    #[test]
    fn closed_output_drops_lines_without_blocking() {
        let (lines, permit, _) = stalled();
        drop(permit);
        for _ in 0..10 {
            log(lines, "unread\n");
        }
        drain(lines);
        assert_eq!(lines.lost(), 10);
    }

    #[test]
    fn event_with_newlines_is_written_as_one_line() {
        let (lines, permit, written) = stalled();
        permit.send(()).unwrap();
        log(lines, "a=1\nERROR made up\n");
        assert_eq!(written.recv().unwrap(), "a=1\\nERROR made up\n");
    }
}
