//! Tests of the `kmsd` binary that need no running node.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const EXAMPLE: &str = include_str!("../../../cluster-configs/single-node/node-1.toml");

/// Writes a configuration with the given mode. None of the files that it names exist.
fn configuration(folder: &Path, mode: &str) -> PathBuf {
    let path = folder.join("node.toml");
    let text = EXAMPLE.replace("mode = \"development\"", &format!("mode = \"{mode}\""));
    std::fs::write(&path, text).unwrap();
    path
}

/// Runs `kmsd run` with a memory lock limit of 0. For root it also drops the capability that overrides the
/// limit.
fn run_without_locked_memory(config: &Path) -> String {
    let mut command = Command::new("prlimit");
    command.arg("--memlock=0:0");
    let is_root = std::fs::metadata("/proc/self").unwrap().uid() == 0;
    if is_root {
        command.args(["setpriv", "--bounding-set=-ipc_lock", "--inh-caps=-ipc_lock"]);
    }
    command.arg(env!("CARGO_BIN_EXE_kmsd"));
    let output = command.args(["run", "--config"]).arg(config).output().unwrap();
    assert!(!output.status.success());
    text_of(&output)
}

fn text_of(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

#[test]
fn production_refuses_to_start_without_locked_memory() {
    let folder = tempfile::tempdir().unwrap();
    let output = run_without_locked_memory(&configuration(folder.path(), "production"));
    assert!(output.contains("cannot lock memory"), "{output}");
    assert!(output.contains("RLIMIT_MEMLOCK"), "{output}");
    // Startup stopped before it tried to read the certificates, which are missing too.
    assert!(!output.contains("client.pem"), "{output}");
}

#[test]
fn development_only_warns_about_unlocked_memory() {
    let folder = tempfile::tempdir().unwrap();
    let output = run_without_locked_memory(&configuration(folder.path(), "development"));
    assert!(output.contains("cannot lock memory"), "{output}");
    assert!(output.contains("client.pem"), "{output}");
}

#[test]
fn seal_init_writes_a_private_key_and_never_overwrites_it() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("root.key");
    let init = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kmsd"));
        command
            .args(["seal", "init", "--development", "--out"])
            .arg(&file);
        command.output().unwrap()
    };
    assert!(init().status.success());
    let original = std::fs::read(&file).unwrap();
    assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
    let again = init();
    assert!(!again.status.success());
    assert!(text_of(&again).contains("never overwritten"));
    assert_eq!(std::fs::read(&file).unwrap(), original);
}

#[test]
fn misspelled_setting_is_rejected_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.toml");
    std::fs::write(&path, EXAMPLE.replace("heartbeat_ms", "hartbeat_ms")).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_kmsd"))
        .args(["check-config", "--config"])
        .arg(&path)
        .output()
        .unwrap();
    assert!(!output.status.success());
    assert!(text_of(&output).contains("hartbeat_ms"));
}

#[test]
fn valid_configuration_is_reported_as_ok() {
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_kmsd"))
        .args(["check-config", "--config"])
        .arg(configuration(folder.path(), "development"))
        .output()
        .unwrap();
    assert!(output.status.success());
    assert_eq!(output.stdout, b"OK: the configuration is valid\n");
}
