//! Reports a run on standard error: a progress line on a terminal, the first failed lines, and the summary.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use kms_text::{count, escape_for_terminal};
use serde_json::json;

use super::entry::Entry;
use crate::failure::Failure;
use crate::output::{self, Format};

/// The most failed lines that are shown. The output has all of them.
const SHOWN_FAILURES_MAX: u64 = 10;

const BAR_COLUMNS: usize = 20;

/// The widest progress line. A line that wraps cannot be overwritten.
const LINE_COLUMNS_MAX: usize = 79;

/// The service gives no reason for this error, so that it reveals nothing about the ciphertext.
const INVALID_CIPHERTEXT_ADVICE: &str =
    "check that the CiphertextBlob is complete, and has the EncryptionContext that it was encrypted with";

/// The counts of a run.
pub(super) struct Progress {
    format: Format,
    is_drawn: bool,
    /// The width of the progress line that is on the terminal.
    drawn_columns: usize,
    started: Instant,
    /// The size of the input, if it is known, and the number of its bytes that have results.
    length: Option<u64>,
    position: u64,
    succeeded: u64,
    /// The number of failed lines for each error code.
    failed: BTreeMap<String, u64>,
}

impl Progress {
    /// The progress line is drawn only if `may_draw` and standard error is a terminal.
    pub(super) fn new(format: Format, length: Option<u64>, may_draw: bool) -> Self {
        Self {
            format,
            is_drawn: may_draw && io::stderr().is_terminal(),
            drawn_columns: 0,
            started: Instant::now(),
            length,
            position: 0,
            succeeded: 0,
            failed: BTreeMap::new(),
        }
    }

    /// Counts entries whose results have been written. They end at `position` in the input.
    pub(super) fn add(&mut self, entries: &[Entry], position: u64) {
        self.position = position;
        for entry in entries {
            let error = entry.outcome.as_ref().err();
            let Some(error) = error.filter(|error| error.code != "DryRunOperationException") else {
                self.succeeded += 1;
                continue;
            };
            *self.failed.entry(error.code.clone()).or_default() += 1;
            if self.format == Format::Table && self.failed_count() <= SHOWN_FAILURES_MAX {
                self.erase();
                let cause = match &error.message {
                    Some(message) => format!("{}: {}", error.code, message.replace('\n', " ")),
                    None if error.code == "InvalidCiphertextException" => {
                        format!("{}: {INVALID_CIPHERTEXT_ADVICE}", error.code)
                    }
                    None => error.code.clone(),
                };
                output::print_stderr(&format!("line {}: {cause}", entry.line));
            }
        }
    }

    /// Whether any result has been written.
    pub(super) fn has_results(&self) -> bool {
        self.succeeded > 0 || !self.failed.is_empty()
    }

    fn failed_count(&self) -> u64 {
        self.failed.values().sum()
    }

    /// Redraws the progress line.
    pub(super) fn draw(&mut self, retry_cause: Option<&str>) {
        if self.is_drawn {
            let line = self.line(self.started.elapsed(), retry_cause);
            self.overwrite(&format!("{:.LINE_COLUMNS_MAX$}", escape_for_terminal(&line)));
        }
    }

    /// Removes the progress line, so that a message can be printed.
    pub(super) fn erase(&mut self) {
        if self.drawn_columns > 0 {
            self.overwrite("");
        }
    }

    fn overwrite(&mut self, line: &str) {
        let columns = std::mem::replace(&mut self.drawn_columns, line.chars().count());
        // A failure to write to standard error cannot be reported anywhere.
        let _ = io::stderr().write_all(format!("\r{line:columns$}\r").as_bytes());
    }

    fn line(&self, elapsed: Duration, retry_cause: Option<&str>) -> String {
        let failed = self.failed_count();
        let mut line = String::new();
        if let Some(percent) = self
            .length
            .and_then(|length| (self.position * 100).checked_div(length))
        {
            let percent = percent.min(100) as usize;
            let bar = "#".repeat(percent * BAR_COLUMNS / 100);
            line += &format!("[{bar:BAR_COLUMNS$}] {percent:3}% ");
        }
        let lines = self.succeeded + failed;
        line += &count(lines, "line");
        if failed > 0 {
            line += &format!(", {failed} failed");
        }
        match retry_cause {
            Some(cause) => format!("{line}, retrying: {cause}"),
            None => format!(
                "{line}, {}/s",
                u128::from(lines) * 1_000 / elapsed.as_millis().max(1)
            ),
        }
    }

    /// Formats the counts, such as "3 lines: 2 succeeded, 1 failed (1 DisabledException)".
    pub(super) fn summary(&self) -> String {
        let succeeded = self.succeeded;
        let failed = self.failed_count();
        let counts = format!("{}: {succeeded} succeeded", count(succeeded + failed, "line"));
        let causes: Vec<String> = self
            .failed
            .iter()
            .map(|(code, lines)| format!("{lines} {code}"))
            .collect();
        match failed {
            0 => counts,
            _ => format!("{counts}, {failed} failed ({})", causes.join(", ")),
        }
    }

    /// Prints the summary of a complete run, or returns it as the failure if any line has failed.
    pub(super) fn finish(&self) -> Result<(), Failure> {
        if !self.failed.is_empty() {
            return Err(Failure::LinesFailed(self.summary()));
        }
        output::print_stderr(&match self.format {
            Format::Table => self.summary(),
            Format::Json => output::json_text(&json!({ "Succeeded": self.succeeded })),
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::entry::LineError;
    use super::{Duration, Entry, Format, Progress};

    #[test]
    fn line_has_a_bar_only_if_the_length_is_known() {
        let line = |length, retry_cause| {
            let mut progress = Progress::new(Format::Json, length, false);
            progress.succeeded = 999;
            progress.add(&[Entry::failed(7, LineError::malformed("bad"))], 250);
            progress.line(Duration::from_millis(500), retry_cause)
        };
        assert_eq!(
            line(Some(1_000), None),
            "[#####               ]  25% 1000 lines, 1 failed, 2000/s"
        );
        assert!(line(Some(100), None).starts_with("[####################] 100% "));
        assert_eq!(line(Some(0), None), "1000 lines, 1 failed, 2000/s");
        assert_eq!(
            line(None, Some("no response")),
            "1000 lines, 1 failed, retrying: no response"
        );
    }
}
