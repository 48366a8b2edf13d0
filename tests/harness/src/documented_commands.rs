//! Runs the commands of a manual page as they are printed, and compares their output with the page.
//!
//! Only `sh` blocks are run. Pages use `console` blocks for commands that need a real machine. A test
//! replaces example hosts, paths and ids in the page before it passes the page here.

use crate::calls::SETTLED;
use crate::cluster::Cluster;
use crate::operators::{Person, access_key_file};
use crate::wait::until;
use anyhow::{Context, bail, ensure};
use std::process::Command;

/// The placeholder for the code that the first operator of a break-glass command receives.
const APPROVAL: &str = "APPROVAL";

/// The exit status of `kmsctl` for a usage error, which includes a missing confirmation.
const USAGE: i32 = 2;

/// The exit status of `kmsctl status` when something is failing.
const FAILING: i32 = 10;

/// A fenced block of a page.
pub struct Block<'a> {
    pub language: &'a str,
    pub text: String,
    /// Whether the paragraph before the block tells the reader to repeat it until something holds.
    pub is_repeated: bool,
}

/// Returns the fenced blocks between the line `heading` and the next heading.
pub fn blocks<'a>(page: &'a str, heading: &str) -> anyhow::Result<Vec<Block<'a>>> {
    let mut lines = page.lines().skip_while(|line| *line != heading);
    lines
        .next()
        .with_context(|| format!("the page has no heading {heading:?}"))?;
    let mut blocks = Vec::new();
    let mut prose = String::new();
    while let Some(line) = lines.next().filter(|line| !line.starts_with('#')) {
        let Some(language) = line.strip_prefix("```") else {
            prose += &format!("{}\n", line.to_lowercase());
            continue;
        };
        let body: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
        let paragraph = prose.trim_end().rsplit("\n\n").next().unwrap_or_default();
        blocks.push(Block {
            language,
            text: body.join("\n") + "\n",
            is_repeated: paragraph
                .split_once("repeat")
                .is_some_and(|(_, rest)| rest.contains("until")),
        });
        prose.clear();
    }
    Ok(blocks)
}

/// Returns the language and text of each of a section's [`blocks`].
pub fn fenced_blocks<'a>(page: &'a str, heading: &str) -> anyhow::Result<Vec<(&'a str, String)>> {
    Ok(blocks(page, heading)?
        .into_iter()
        .map(|block| (block.language, block.text))
        .collect())
}

/// Returns the blocks of a runbook's numbered steps and of its verification.
pub fn runbook_blocks(page: &str) -> anyhow::Result<Vec<Block<'_>>> {
    let is_step = |line: &&str| {
        line.strip_prefix("## ")
            .is_some_and(|title| title.starts_with(char::is_numeric))
    };
    let mut all = Vec::new();
    for heading in page.lines().filter(is_step).chain(["## Verify"]) {
        all.extend(blocks(page, heading)?);
    }
    Ok(all)
}

/// Runs all `sh` blocks of a section in the cluster's folder, and returns their standard output.
///
/// - A command runs once, unless its block [is repeated](Block::is_repeated). It is confirmed if it asks.
/// - A command with the word `APPROVAL` runs as a second operator, with the code that the
///   previous command printed.
/// - A `text` block after an `sh` block is its expected output. See [`check_output`].
pub async fn run(cluster: &Cluster, page: &str, heading: &str) -> anyhow::Result<String> {
    let blocks = blocks(page, heading)?;
    ensure!(
        blocks.iter().any(|block| block.language == "sh"),
        "the section {heading:?} has no commands"
    );
    let mut output = String::new();
    for (index, block) in blocks
        .iter()
        .enumerate()
        .filter(|(_, block)| block.language == "sh")
    {
        let shown = blocks.get(index + 1).filter(|next| next.language == "text");
        let start = output.len();
        let script = block.text.replace("\\\n", " ");
        let mut lines = script.lines().peekable();
        while let Some(line) = lines.next() {
            eprintln!("$ {line}");
            let expected = match shown {
                Some(shown) if lines.peek().is_none() => shown.text.as_str(),
                _ => "",
            };
            let attempt = || async {
                let printed = run_line(cluster, line, &output, expected)?;
                check_output(&[&output[start..], &printed].concat(), expected)?;
                Ok(printed)
            };
            let printed = if block.is_repeated {
                until(line, SETTLED, attempt).await
            } else {
                attempt().await
            };
            output += &printed.with_context(|| format!("{line:?} in the section {heading:?}"))?;
        }
    }
    Ok(output)
}

/// Runs one command. `earlier_output` is the output of the section's previous commands.
pub fn run_line(
    cluster: &Cluster,
    line: &str,
    earlier_output: &str,
    expected: &str,
) -> anyhow::Result<String> {
    let words = split_words(line);
    let mut arguments = match words.split_first() {
        Some((&"kmsctl", arguments)) => arguments.to_vec(),
        Some((&"kmsd", arguments)) => {
            let kmsd = std::path::absolute(&cluster.binaries().kmsd)?;
            return execute(cluster, Command::new(kmsd).args(arguments), 0);
        }
        _ => bail!("cannot run {line:?}: only kmsctl and kmsd are supported"),
    };
    let mut command = Command::new(std::path::absolute(&cluster.binaries().kmsctl)?);
    command.env("KMSCTL_CONFIG", cluster.kmsctl_config());
    if access_key_file(cluster).exists() {
        command = Person::new(cluster, "operator", "alice")?.command();
    }
    if let Some(placeholder) = arguments.iter_mut().find(|word| **word == APPROVAL) {
        let after_flag = earlier_output.rsplit_once("--break-glass ");
        let code = after_flag.and_then(|(_, rest)| rest.split_whitespace().next());
        *placeholder = code.with_context(|| format!("no approval in:\n{earlier_output}"))?;
        command = Person::new(cluster, "operator", "bob")?.command();
    }
    let exit_status = if expected.contains("FAILING") { FAILING } else { 0 };
    execute(cluster, command.args(arguments), exit_status)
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

/// Runs a command, checks its exit status and returns its standard output. There is no terminal on which to
/// type "yes", so a command that asks for confirmation is repeated with `--yes`. A second operator gives any approval.
fn execute(cluster: &Cluster, command: &mut Command, exit_status: i32) -> anyhow::Result<String> {
    command.current_dir(cluster.folder());
    let mut output = command.output()?;
    // A command may ask for the two in either order.
    for _ in 0..2 {
        let errors = String::from_utf8_lossy(&output.stderr);
        let codes: Vec<_> = errors
            .lines()
            .filter_map(|line| line.trim().strip_prefix("kmsctl approve "))
            .collect();
        if !codes.is_empty() {
            let approved = Person::new(cluster, "operator", "bob")?
                .run(&format!("approve --yes {}", codes.join(" ")))?;
            command.args(
                approved
                    .split_whitespace()
                    .skip_while(|word| *word != "--approval"),
            );
        } else if output.status.code() == Some(USAGE) && errors.contains("--yes") {
            command.arg("--yes");
        } else {
            break;
        }
        output = command.output()?;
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

/// Returns the words that are the same in every run, in the singular. Numbers, times, ids and paths are not.
fn stable_words(text: &str) -> Vec<&str> {
    let is_letter = |character: char| character.is_ascii_alphabetic() || "_-'".contains(character);
    text.split_whitespace()
        .map(|word| word.trim_matches(|character: char| !character.is_alphanumeric()))
        // The name of a region ends in `-1`.
        .filter(|word| !word.is_empty() && word.trim_end_matches("-1").chars().all(is_letter))
        .map(|word| match word {
            "has" => "have",
            "is" => "are",
            _ => word.trim_end_matches('s'),
        })
        .collect()
}

/// Checks that `actual` has the lines of `expected` in their order, and the stable words of each line with no
/// other word between them. `...` stands for any text.
pub fn check_output(actual: &str, expected: &str) -> anyhow::Result<()> {
    let words = stable_words(actual);
    let mut rest = words.as_slice();
    for part in expected.lines().flat_map(|line| line.split("...")) {
        let wanted = stable_words(part);
        let found = (0..=rest.len()).find(|start| rest[*start..].starts_with(&wanted));
        let start =
            found.with_context(|| format!("the page shows {part:?}, but the output is:\n{actual}"))?;
        rest = &rest[start + wanted.len()..];
    }
    Ok(())
}

#[test]
fn output_check_ignores_values_but_not_wording() {
    let expected = "resolution 2: 5 keys have moved ...\nus-east-1 is reachable";
    assert!(
        check_output(
            "resolution 7: 1 key has moved away. us-east-1 is\nreachable",
            expected
        )
        .is_ok()
    );
    for actual in [
        "resolution 7: 1 key has moved. us-east-1 is unreachable",
        "resolution 7: 1 key has moved. us-east-1 is not reachable",
        "resolution 7: 1 key has moved. eu-west-1 is reachable",
        "us-east-1 is reachable. resolution 7: 1 key has moved",
    ] {
        assert!(check_output(actual, expected).is_err(), "{actual}");
    }
}

#[test]
fn only_a_block_that_the_page_says_to_wait_for_is_repeated() -> anyhow::Result<()> {
    let page = "## One\nRepeat this\nuntil it works:\n\n```sh\n```\n```sh\n```\nRepeat it in each region:\n```sh\n```";
    let repeated: Vec<bool> = blocks(page, "## One")?
        .iter()
        .map(|block| block.is_repeated)
        .collect();
    assert_eq!(repeated, [true, false, false]);
    Ok(())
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
