//! Reports measurements and skipped checks so that they stay visible when a test passes.
//!
//! Each line goes to standard error and to the file in `CONCORD_SUMMARY`, which `scripts/test` prints at the
//! end.

use std::fs::OpenOptions;
use std::io::Write;

pub(crate) const SKIPPED: &str = "!!! SKIPPED";

/// Reports a measurement for a guarantee, such as the slowest failover.
pub fn figure(guarantee: &str, text: &str) {
    let line = format!("{guarantee}: {text}");
    eprintln!("{line}");
    record(&line);
}

/// Reports that a guarantee could not be tested on this machine, and why.
pub fn skipped(guarantee: &str, why: &str) {
    let line = format!("{SKIPPED}: {guarantee}: {why}");
    show(&line);
    record(&line);
}

/// Writes directly to standard error, because the test runner hides `eprintln!` when a test passes.
pub(crate) fn show(line: &str) {
    writeln!(std::io::stderr(), "{line}").expect("standard error can be written");
}

/// Writes one line. Panics if the summary file cannot be written, so that no result or skip goes unnoticed.
fn record(line: &str) {
    if let Some(path) = std::env::var_os("CONCORD_SUMMARY") {
        let written = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
        written.expect("the summary file can be written");
    }
}
