//! `kmsctl status` on real clusters. The tests produce every problem that it knows, check the exit status,
//! and run the commands that it prints. They share clusters between problems to save time.

mod disks;
mod files;
mod identities;
mod key_stores;
mod keys;
mod nodes;
mod regions;

use anyhow::{Context, ensure};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::wait::until;
use serde_json::Value;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";

/// The exit statuses of `kmsctl status`.
const AT_MOST_WARNINGS: i32 = 0;
const FAILING: i32 = 10;

/// Runs `kmsctl status` with `config`, and returns its exit status and its JSON.
fn status_with(cluster: &Cluster, config: &Path, timeout: &str) -> anyhow::Result<(i32, Value)> {
    let arguments = ["status", "--output", "json", "--timeout", timeout];
    let output = kmsctl(cluster, config).args(arguments).output()?;
    let report = serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
    Ok((output.status.code().context("kmsctl was killed")?, report))
}

fn status(cluster: &Cluster) -> anyhow::Result<(i32, Value)> {
    status_with(cluster, &cluster.kmsctl_config(), "10s")
}

fn kmsctl(cluster: &Cluster, config: &Path) -> Command {
    let mut command = Command::new(&cluster.binaries().kmsctl);
    command.arg("--config").arg(config);
    command
}

fn find<'a>(report: &'a Value, code: &str, region: &str) -> Option<&'a Value> {
    let mut problems = report["Problems"].as_array()?.iter();
    problems.find(|problem| problem["Code"] == code && problem["Region"] == region)
}

/// Waits until the status reports the problem `code` for `region` and exits with `exit`. Returns the problem.
async fn expect_problem(cluster: &Cluster, code: &str, region: &str, exit: i32) -> anyhow::Result<Value> {
    expect_problem_where(cluster, code, region, exit, |_| true).await
}

async fn expect_problem_where(
    cluster: &Cluster,
    code: &str,
    region: &str,
    exit: i32,
    accept: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    let severity = if exit == FAILING { "failing" } else { "warning" };
    until(&format!("{code} in {region}"), SETTLED, || async {
        let (found_exit, report) = status(cluster)?;
        let problem =
            find(&report, code, region).filter(|problem| problem["Severity"] == severity && accept(problem));
        let problem = problem.filter(|_| found_exit == exit);
        problem
            .cloned()
            .with_context(|| format!("exit status {found_exit}: {report:#}"))
    })
    .await
}

/// Waits until the status no longer reports the problem, and exits with 0.
async fn expect_resolved(cluster: &Cluster, code: &str, region: &str) -> anyhow::Result<()> {
    until(&format!("{code} to be resolved in {region}"), SETTLED, || async {
        let (exit, report) = status(cluster)?;
        ensure!(
            find(&report, code, region).is_none() && exit == AT_MOST_WARNINGS,
            "{report:#}"
        );
        Ok(())
    })
    .await
}

/// Pastes the commands of `problem` into a shell exactly as the table shows them, and answers "yes". Without
/// script(1) there is no terminal to answer on, so the commands that ask get `--yes`.
fn run_printed_commands(cluster: &Cluster, problem: &Value) -> anyhow::Result<String> {
    let arguments = ["status", "--timeout", "10s"];
    let table = kmsctl(cluster, &cluster.kmsctl_config())
        .args(arguments)
        .output()?;
    let table = String::from_utf8(table.stdout)?;
    eprintln!("{table}");
    let commands = problem["Commands"]
        .as_array()
        .filter(|commands| !commands.is_empty());
    let mut printed = String::new();
    for command in commands.with_context(|| format!("no commands: {problem:#}"))? {
        let command = command.as_str().context("a command is a string")?;
        ensure!(
            table.lines().any(|line| line.trim() == command),
            "{command} is not in\n{table}"
        );
        let output = run_in_shell(cluster, command)?;
        ensure!(output.status.success(), "{command}: {output:?}");
        printed += &String::from_utf8(output.stdout)?;
    }
    Ok(printed)
}

fn run_in_shell(cluster: &Cluster, line: &str) -> anyhow::Result<Output> {
    let has_script = Command::new("script").arg("--version").output().is_ok();
    let mut command = Command::new(if has_script { "script" } else { "sh" });
    let asks = [" recover", " promote ", " settle "]
        .iter()
        .any(|word| line.contains(word));
    match (has_script, asks) {
        (true, _) => command.args(["--quiet", "--return", "--command", line, "/dev/null"]),
        (false, true) => command.args(["-c", &format!("{line} --yes")]),
        (false, false) => command.args(["-c", line]),
    };
    let binaries = cluster
        .binaries()
        .kmsctl
        .parent()
        .context("kmsctl is in a folder")?;
    let mut child = command
        .env(
            "PATH",
            format!("{}:{}", binaries.display(), std::env::var("PATH")?),
        )
        .env("SHELL", "/bin/sh")
        .current_dir(cluster.folder())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut input = child.stdin.take().context("standard input is a pipe")?;
    if asks {
        // `recover` asks again for each decision.
        input.write_all(b"yes\nyes\n")?;
    }
    Ok(child.wait_with_output()?)
}
