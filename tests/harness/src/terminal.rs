//! Runs commands that ask for confirmation. It needs script(1).

use crate::cluster::Cluster;
use anyhow::Context;
use std::io::Write;
use std::process::{Command, Stdio};

/// Runs `kmsctl` on a pseudo-terminal, types `response`, and returns the exit code and the screen.
pub fn on_terminal(
    cluster: &Cluster,
    region: &str,
    arguments: &str,
    response: &str,
) -> anyhow::Result<(Option<i32>, String)> {
    let mut child = Command::new("script")
        .args(["--quiet", "--return", "--command"])
        .arg(format!(
            r#""$KMSCTL" --config "$CONFIG" --context {region} {arguments}"#
        ))
        .arg("/dev/null")
        .env("SHELL", "/bin/sh")
        .env("KMSCTL", &cluster.binaries().kmsctl)
        .env("CONFIG", cluster.kmsctl_config())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    writeln!(child.stdin.take().context("a pipe")?, "{response}")?;
    let output = child.wait_with_output()?;
    Ok((output.status.code(), String::from_utf8(output.stdout)?))
}
