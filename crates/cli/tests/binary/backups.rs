//! Tests that a backup file appears under its final name only when it is complete.

use std::fs;

use crate::nodes::{Behaviour, Regions};
use crate::runs::until;

/// Returns the names of the final and temporary backup files in the test directory.
fn leftover_files(regions: &Regions) -> Vec<String> {
    let entries = fs::read_dir(regions.folder()).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names
        .filter(|name| name.contains("backup") || name.starts_with(".tmp"))
        .collect()
}

#[test]
fn truncated_backup_leaves_no_file() {
    let mut regions = Regions::new();
    let (_, url) = regions.node("one", Behaviour::Serve);
    regions.context("here", "client", &[&url]);
    let arguments = ["--context", "here", "backup", "create", "--out", "region.backup"];
    let output = regions.kmsctl(&arguments, b"");
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(8), "{text}");
    assert!(text.contains("not a Concord KMS backup"), "{text}");
    assert_eq!(leftover_files(&regions), Vec::<String>::new());
}

#[test]
fn killed_backup_leaves_no_file_under_the_final_name() {
    let mut regions = Regions::new();
    let (_, url) = regions.node("one", Behaviour::Stall);
    regions.context("here", "client", &[&url]);
    let arguments = ["--context", "here", "backup", "create", "--out", "region.backup"];
    let mut child = regions.start_kmsctl(&arguments);
    let is_written = || {
        leftover_files(&regions)
            .iter()
            .any(|name| fs::metadata(regions.folder().join(name)).is_ok_and(|file| file.len() > 0))
    };
    until("something is written", is_written);
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(
        !regions.folder().join("region.backup").exists(),
        "{:?}",
        leftover_files(&regions)
    );
}
