//! Runs external client programs against a cluster. They do not inherit the environment's AWS settings, and
//! are killed when their test ends.

use crate::cluster::Cluster;
use anyhow::Context;
use std::ffi::OsStr;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::Command;

/// The output and duration of a program that succeeded.
#[derive(Debug)]
pub struct ProgramOutput {
    /// Standard output.
    pub output: String,
    /// Standard error.
    pub errors: String,
    /// How long the program ran.
    pub took: Duration,
}

/// Builds a command with no standard input and no inherited `AWS_*` variables.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("AWS_") {
            command.env_remove(name);
        }
    }
    command.env("AWS_EC2_METADATA_DISABLED", "true");
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Points a command at the cluster's AWS configuration and credentials files.
pub fn with_profiles(command: &mut Command, cluster: &Cluster) {
    command
        .env("AWS_CONFIG_FILE", cluster.aws_config())
        .env("AWS_SHARED_CREDENTIALS_FILE", cluster.aws_credentials());
}

/// Runs a command to completion. `what` names it in error messages.
///
/// # Errors
/// Fails if the command cannot start, times out, or exits with an error. The last case includes its output.
pub async fn run(what: &str, command: &mut Command, within: Duration) -> anyhow::Result<ProgramOutput> {
    let started = Instant::now();
    let done = tokio::time::timeout(within, command.output())
        .await
        .with_context(|| format!("{what} did not exit within {within:?}"))?
        .with_context(|| format!("cannot run {what}"))?;
    let output = String::from_utf8_lossy(&done.stdout).into_owned();
    let errors = String::from_utf8_lossy(&done.stderr).into_owned();
    anyhow::ensure!(
        done.status.success(),
        "{what} failed ({}) with this output:\n{output}{errors}",
        done.status
    );
    let took = started.elapsed();
    Ok(ProgramOutput { output, errors, took })
}
