//! Helpers for waiting for a `kmsctl` run, and for inspecting its exit status, output and files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Output;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::nodes::{Behaviour, Node, Regions};

pub(crate) fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

pub(crate) fn stdout_json(output: &Output) -> Value {
    assert_eq!(code(output), 0, "{}", stderr(output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Sets up one region with one mock node.
pub(crate) fn one_node(behaviour: Behaviour) -> (Regions, Arc<Node>) {
    let mut regions = Regions::new();
    let (node, url) = regions.node("us-east-1", behaviour);
    regions.context("us-east-1", "client", &[&url]);
    (regions, node)
}

/// Returns the path of a file in the test directory.
pub(crate) fn file(regions: &Regions, name: &str) -> PathBuf {
    regions.folder().join(name)
}

/// Asserts that a file has mode 0600, and returns its content.
pub(crate) fn private_file(regions: &Regions, name: &str) -> Vec<u8> {
    let path = file(regions, name);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    fs::read(path).unwrap()
}

/// Polls until `reached` is true. Fails the test after a minute.
pub(crate) fn until(what: &str, mut reached: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !reached() {
        assert!(Instant::now() < deadline, "timed out waiting until: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Calls `run` with ever longer values for `--timeout`, until it returns a result. This is for runs that wait
/// for their timeout, but must reach a node first, which takes longer on a slow machine.
pub(crate) fn with_sufficient_timeout<T>(what: &str, run: impl FnMut(&str) -> Option<T>) -> T {
    let result = ["500ms", "2000ms", "8000ms", "32000ms"].into_iter().find_map(run);
    result.unwrap_or_else(|| panic!("no timeout was long enough for this: {what}"))
}
