//! Runs the commands of a manual page as they are printed, and compares their output with the page.
//!
//! Only `sh` blocks are run. Pages use `console` blocks for commands that need a real machine. A test
//! replaces example hosts, paths and ids in the page before it passes the page here.

use crate::calls::SETTLED;
use crate::cluster::Cluster;
use crate::wait::until;
use anyhow::{Context, bail, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The placeholder for the code that the first operator of a break-glass command receives.
const APPROVAL: &str = "APPROVAL";

/// The exit status of `kmsctl` for a usage error, which includes a missing confirmation.
const USAGE: i32 = 2;

/// The exit status of `kmsctl status` when something is failing.
const FAILING: i32 = 10;

/// Returns the language and text of each fenced block between the line `heading` and the next heading.
pub fn fenced_blocks<'a>(page: &'a str, heading: &str) -> anyhow::Result<Vec<(&'a str, String)>> {
    let mut lines = page.lines().skip_while(|line| *line != heading);
    lines
        .next()
        .with_context(|| format!("the page has no heading {heading:?}"))?;
    let mut blocks = Vec::new();
    while let Some(line) = lines.next().filter(|line| !line.starts_with('#')) {
        if let Some(language) = line.strip_prefix("```") {
            let body: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
            blocks.push((language, body.join("\n") + "\n"));
        }
    }
    Ok(blocks)
}

/// Runs all `sh` blocks of a section in the cluster's folder, and returns their standard output.
///
/// - A `kmsctl` command is retried until it succeeds, and is confirmed if it asks for confirmation.
/// - A command with the word `APPROVAL` runs as the operator from `add_operator`, with the code that the
///   previous command printed.
/// - A `text` block after an `sh` block is its expected output. See [`check_output`].
pub async fn run(cluster: &Cluster, page: &str, heading: &str) -> anyhow::Result<String> {
    let blocks = fenced_blocks(page, heading)?;
    ensure!(
        blocks.iter().any(|(language, _)| *language == "sh"),
        "the section {heading:?} has no commands"
    );
    let mut output = String::new();
    for (index, (language, script)) in blocks.iter().enumerate() {
        if *language != "sh" {
            continue;
        }
        let expected = match blocks.get(index + 1) {
            Some(("text", text)) => text.as_str(),
            _ => "",
        };
        let start = output.len();
        let script = script.replace("\\\n", " ");
        let mut lines = script.lines().peekable();
        while let Some(line) = lines.next() {
            eprintln!("$ {line}");
            let awaited = if lines.peek().is_none() { expected } else { "" };
            let printed = run_line(cluster, line, &output, awaited).await?;
            output += &printed;
        }
        check_output(&output[start..], expected).with_context(|| format!("in the section {heading:?}"))?;
    }
    Ok(output)
}

/// Runs one command. A status command or dry run is repeated until it prints `awaited`, as an operator would
/// repeat it. `earlier_output` is the output of the section's previous commands.
async fn run_line(
    cluster: &Cluster,
    line: &str,
    earlier_output: &str,
    awaited: &str,
) -> anyhow::Result<String> {
    let words = split_words(line);
    let mut arguments = match words.split_first() {
        Some((&"kmsctl", arguments)) => arguments.to_vec(),
        Some((&"kmsd", arguments)) => return execute(cluster, &cluster.binaries().kmsd, arguments, 0),
        _ => bail!("cannot run {line:?}: only kmsctl and kmsd are supported"),
    };
    let mut config = cluster.kmsctl_config();
    if let Some(placeholder) = arguments.iter_mut().find(|word| **word == APPROVAL) {
        let after_flag = earlier_output.rsplit_once("--break-glass ");
        let code = after_flag.and_then(|(_, rest)| rest.split_whitespace().next());
        *placeholder = code.with_context(|| format!("no approval in:\n{earlier_output}"))?;
        config = second_operator_config(cluster)?;
    }
    let is_query = arguments.contains(&"status") || arguments.contains(&"--dry-run");
    let exit_status = if awaited.contains("FAILING") { FAILING } else { 0 };
    let config = config.display().to_string();
    let arguments = [&["--config", config.as_str()], &arguments[..]].concat();
    until(line, SETTLED, || async {
        let printed = execute(cluster, &cluster.binaries().kmsctl, &arguments, exit_status)?;
        if is_query {
            check_output(&printed, awaited)?;
        }
        Ok(printed)
    })
    .await
}

/// Splits a command at white space, except inside double quotes.
fn split_words(line: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for (index, part) in line.split('"').enumerate() {
        match index % 2 {
            0 => words.extend(part.split_whitespace()),
            _ => words.push(part),
        }
    }
    words
}

/// Runs `binary`, checks its exit status and returns its standard output. There is no terminal on which to
/// type "yes", so a command that asks for confirmation is repeated with `--yes`.
fn execute(cluster: &Cluster, binary: &Path, arguments: &[&str], exit_status: i32) -> anyhow::Result<String> {
    let mut command = Command::new(std::path::absolute(binary)?);
    command.args(arguments).current_dir(cluster.folder());
    let mut output = command.output()?;
    if output.status.code() == Some(USAGE) && String::from_utf8_lossy(&output.stderr).contains("--yes") {
        output = command.arg("--yes").output()?;
    }
    let printed = String::from_utf8(output.stdout)?;
    ensure!(
        output.status.code() == Some(exit_status),
        "{}:\n{printed}{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(printed)
}

/// Writes a copy of the cluster's `kmsctl.toml` that uses the second operator's certificate.
fn second_operator_config(cluster: &Cluster) -> anyhow::Result<PathBuf> {
    let config = std::fs::read_to_string(cluster.kmsctl_config())?
        .replace("/operator.pem", "/olga.pem")
        .replace("/operator-key.pem", "/olga-key.pem");
    let path = cluster.folder().join("kmsctl-second-operator.toml");
    std::fs::write(&path, config)?;
    Ok(path)
}

/// Checks that `actual` contains the stable words of `expected`: those of four or more letters, ignoring a
/// plural "s". Numbers, times, ids and region names differ from run to run.
fn check_output(actual: &str, expected: &str) -> anyhow::Result<()> {
    let is_letter = |character: char| character.is_ascii_alphabetic() || character == '_';
    let missing: Vec<&str> = expected
        .split_whitespace()
        .map(|word| word.trim_matches(|character: char| !character.is_alphanumeric()))
        .filter(|word| word.len() >= 4 && word.chars().all(is_letter))
        .filter(|word| !actual.contains(word.trim_end_matches('s')))
        .collect();
    ensure!(
        missing.is_empty(),
        "the page shows {missing:?}, but the output is:\n{actual}"
    );
    Ok(())
}

#[test]
fn output_check_ignores_values_but_not_wording() {
    let expected = "resolution 2: 5 keys failing over to eu-west-1\n...";
    assert!(check_output("resolution 7: 1 key failing over to sa-east-1", expected).is_ok());
    assert!(check_output("resolution 7: 1 key moved over", expected).is_err());
}

#[test]
fn section_ends_at_next_heading_but_not_at_root_prompt() -> anyhow::Result<()> {
    let page = "## One\n```console\n# ls\n```\n```sh\nkmsctl status\n```\n## Two\n```sh\nkmsd\n```\n";
    let expected = [
        ("console", "# ls\n".to_owned()),
        ("sh", "kmsctl status\n".to_owned()),
    ];
    assert_eq!(fenced_blocks(page, "## One")?, expected);
    Ok(())
}
