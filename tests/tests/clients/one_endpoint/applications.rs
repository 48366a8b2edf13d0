//! Controls the Python and JavaScript applications. `one_endpoint_application.py` describes their commands.

use super::WITHIN;
use super::site::{ENDPOINT_PORT, Site};
use anyhow::{Context, ensure};
use kms_harness::interop::{node_modules, python};
use kms_harness::programs;
use serde::Deserialize;
use std::path::Path;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

const INTEROP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/interop");

pub(super) fn python_command(program: &str) -> anyhow::Result<Command> {
    let mut command = programs::command(python().context("no Python")?);
    command.arg("-B").arg(Path::new(INTEROP).join(program));
    Ok(command)
}

/// Copies the program into `folder`, because Node looks for packages beside it.
fn node_command(program: &str, folder: &Path) -> anyhow::Result<Command> {
    let copy = folder.join(program);
    if !copy.exists() {
        std::fs::copy(Path::new(INTEROP).join("javascript").join(program), &copy)?;
        std::os::unix::fs::symlink(
            node_modules().context("no packages")?,
            folder.join("node_modules"),
        )?;
    }
    let mut command = programs::command("node");
    command.arg(copy);
    Ok(command)
}

/// A program that responds to each line with one line. It is killed on drop.
pub(super) struct Program {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Program {
    pub(super) fn start(command: &mut Command, folder: &Path) -> anyhow::Result<Self> {
        let mut child = command
            .current_dir(folder)
            .env("HOME", folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().context("no output")?).lines();
        Ok(Self { child, output })
    }

    pub(super) async fn run(&mut self, command: &str) -> anyhow::Result<String> {
        let input = self.child.stdin.as_mut().context("no input")?;
        input.write_all(format!("{command}\n").as_bytes()).await?;
        tokio::time::timeout(WITHIN, self.output.next_line())
            .await
            .with_context(|| format!("{command:?} timed out"))??
            .with_context(|| format!("the program exited during {command:?}"))
    }
}

/// The results of calls, after the SDKs' own retries.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Report {
    pub(super) calls: u64,
    pub(super) longest_s: f64,
    /// Broken connections and server errors.
    pub(super) unavailable: Vec<String>,
    /// All other errors, and wrong results.
    wrong: Vec<String>,
}

pub(super) struct Applications {
    python: Program,
    javascript: Program,
    total: Report,
}

impl Applications {
    pub(super) fn start(site: &Site, profiles: &[&str]) -> anyhow::Result<Self> {
        let start = |mut command: Command| {
            command
                .arg(site.key_arn())
                .args(profiles)
                .env("AWS_CONFIG_FILE", "application-profiles")
                .env("AWS_ENDPOINT_URL", format!("https://localhost:{ENDPOINT_PORT}"))
                .env("AWS_CA_BUNDLE", "endpoint-ca.pem")
                .env("NODE_EXTRA_CA_CERTS", "endpoint-ca.pem");
            Program::start(&mut command, site.folder())
        };
        Ok(Self {
            python: start(python_command("one_endpoint_application.py")?)?,
            javascript: start(node_command("one_endpoint_application.mjs", site.folder())?)?,
            total: Report::default(),
        })
    }

    /// Runs a command, and returns whether all calls since the last command succeeded. Fails if any of them
    /// returned a wrong result, or an error that is not retryable.
    pub(super) async fn run(&mut self, command: &str) -> anyhow::Result<bool> {
        let (python, javascript) = tokio::join!(self.python.run(command), self.javascript.run(command));
        let failures_before = self.total.unavailable.len();
        for line in [python.context("Python")?, javascript.context("JavaScript")?] {
            let report: Report = serde_json::from_str(&line).with_context(|| line.clone())?;
            ensure!(
                report.calls > 0 && report.wrong.is_empty(),
                "{command}: {report:#?}"
            );
            self.total.calls += report.calls;
            self.total.longest_s = self.total.longest_s.max(report.longest_s);
            self.total.unavailable.extend(report.unavailable);
        }
        Ok(self.total.unavailable.len() == failures_before)
    }

    /// Returns the results since the last report.
    pub(super) fn take_report(&mut self) -> Report {
        std::mem::take(&mut self.total)
    }
}
