//! Runs many episodes at once, each in a process and in namespaces of its own.

use super::episode::Episode;
use super::{BROKEN, KNOWN};
use crate::chaos::report::Verdict;
use futures_util::{StreamExt, stream};
use kms_harness::namespace;
use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The pause between the first episodes, whose set-up would otherwise compete for the processors.
const STAGGER: Duration = Duration::from_secs(6);

/// Plays the episodes, `jobs` at a time, and prints each result and a summary.
///
/// # Errors
/// Fails if a process cannot be started.
pub async fn run(episodes: &[Episode], jobs: u32, out: &mut impl Write) -> anyhow::Result<Verdict> {
    let plays = episodes.iter().zip(0..).map(|(episode, position)| async move {
        sleep(STAGGER * if position < jobs { position } else { 0 }).await;
        let began = Instant::now();
        (episode, play(episode).await, began.elapsed())
    });
    let mut results = stream::iter(plays).buffer_unordered(jobs as usize);

    let mut failed = Vec::new();
    let mut known: BTreeMap<String, usize> = BTreeMap::new();
    while let Some((episode, output, took)) = results.next().await {
        let output = output?;
        let printed = String::from_utf8_lossy(&output.stdout);
        for line in printed.lines().filter_map(|line| line.strip_prefix(KNOWN)) {
            *known
                .entry(line.split(':').next().unwrap_or_default().to_owned())
                .or_default() += 1;
        }

        let result = if output.status.success() {
            "passed"
        } else {
            "FAILED"
        };
        writeln!(out, "{result} {:>4} s  {episode}", took.as_secs())?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            let findings = printed.lines().filter(|line| line.starts_with(BROKEN));
            findings
                .chain(errors.lines())
                .try_for_each(|line| writeln!(out, "    {line}"))?;
            failed.push(episode.to_string());
        }
    }

    writeln!(
        out,
        "\nchecked: {} episodes, of which {} failed",
        episodes.len(),
        failed.len()
    )?;
    for (name, count) in known {
        writeln!(out, "checked: {count} with the known failure \"{name}\"")?;
    }
    if failed.is_empty() {
        return Ok(Verdict::Passed);
    }
    writeln!(
        out,
        "To repeat them: scripts/chaos --episodes {}",
        failed.join(",")
    )?;
    Ok(Verdict::Failed)
}

async fn play(episode: &Episode) -> anyhow::Result<Output> {
    let mut command = namespace::own_command()?;
    command.args(["--episodes", &episode.to_string()]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());

    // The namespaces end when this pipe closes, so an interrupted campaign leaves no process behind.
    let mut child = tokio::process::Command::from(command).spawn()?;
    let _kept_open = child.stdin.take();
    Ok(child.wait_with_output().await?)
}
