//! Reports measurements and skipped checks so that they stay visible when a test passes.
//!
//! Each line goes to standard error and to the file in `CONCORD_SUMMARY`, which `scripts/test` prints at the
//! end.

use std::fs::OpenOptions;
use std::io::Write;

/// Reports a measurement for a guarantee, such as the slowest failover.
pub fn figure(guarantee: &str, text: &str) {
    record(&format!("{guarantee}: {text}"));
}

/// Reports that a guarantee could not be tested on this machine, and why.
pub fn skipped(guarantee: &str, why: &str) {
    record(&format!("!!! SKIPPED: {guarantee}: {why}"));
}

/// Writes one line. Panics if the summary file cannot be written, so that no result or skip goes unnoticed.
#[expect(clippy::print_stderr, reason = "shown at once with --nocapture")]
fn record(line: &str) {
    eprintln!("{line}");
    if let Some(path) = std::env::var_os("CONCORD_SUMMARY") {
        let written = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
        written.expect("the summary file can be written");
    }
}
