//! Runs external client programs against a cluster. They do not inherit the environment's AWS settings, and
//! are killed when their test ends.

use crate::cluster::Cluster;
use crate::interop::python;
use crate::test_cluster::binaries;
use anyhow::Context;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::Command;

const SCRIPT_WITHIN: Duration = Duration::from_secs(120);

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

/// Runs a script in `folder`, with the binaries under test and the AWS CLI in `PATH`. Returns its output.
pub async fn shell(folder: &Path, script: &str) -> anyhow::Result<String> {
    let tools = [Some(binaries()?.kmsctl), python().map(PathBuf::from)];
    let tools = tools
        .iter()
        .flatten()
        .filter_map(|tool| Some(tool.parent()?.to_owned()));
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let mut command = command("bash");
    command
        .args(["-euo", "pipefail", "-c", script])
        .current_dir(folder)
        .env("HOME", folder)
        .env(
            "PATH",
            std::env::join_paths(tools.chain(std::env::split_paths(&inherited)))?,
        );
    Ok(run(script, &mut command, SCRIPT_WITHIN).await?.output)
}

/// Runs a Python program in `tests/interop` with the cluster's profiles, and returns its standard output.
/// Returns `None` if no Python is configured.
pub async fn run_python(
    cluster: &Cluster,
    program: &str,
    arguments: &[impl AsRef<OsStr>],
    within: Duration,
) -> anyhow::Result<Option<String>> {
    let Some(python) = python() else {
        return Ok(None);
    };
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../interop")
        .join(program);
    let mut command = command(python);
    // Do not write bytecode files into the source tree.
    command.arg("-B").arg(path).args(arguments);
    with_profiles(&mut command, cluster);
    let done = run(program, &mut command, within).await?;
    anyhow::ensure!(done.errors.is_empty(), "{program} warns: {}", done.errors);
    Ok(Some(done.output))
}
