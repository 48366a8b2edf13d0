//! Compares the `kmsd` reference with the binary's help. Hidden commands and options are in neither.

use super::files;
use super::markdown::{assert_lists_exactly, code_spans, sections};
use kms_harness::test_cluster::binaries;
use std::collections::BTreeSet;
use std::process::Command;

const PAGE: &str = "docs/reference/kmsd.md";

/// Returns the first word of each line that has exactly `indent` leading spaces, in one block of the help.
fn entries<'a>(help: &'a str, title: &str, indent: usize) -> Vec<&'a str> {
    help.lines()
        .skip_while(|line| *line != title)
        .take_while(|line| !line.is_empty())
        .filter(|line| line.len() - line.trim_start().len() == indent)
        .filter_map(|line| line.split_whitespace().next())
        .filter(|word| !["help", "-h,", "-V,"].contains(word))
        .collect()
}

/// Adds `kmsd COMMAND` and `kmsd COMMAND --OPTION` for each runnable command at or below `command`.
fn collect_usage(command: &str, found: &mut BTreeSet<String>) -> anyhow::Result<()> {
    let output = Command::new(binaries()?.kmsd)
        .args(command.split(' ').skip(1))
        .arg("-h")
        .output()?;
    anyhow::ensure!(output.status.success(), "{command} -h failed");
    let help = String::from_utf8(output.stdout)?;
    let subcommands = entries(&help, "Commands:", 2);
    if subcommands.is_empty() {
        found.insert(command.to_owned());
    }
    // An option with a short form is indented by two spaces, and one without by six.
    for option in [2, 6]
        .into_iter()
        .flat_map(|indent| entries(&help, "Options:", indent))
    {
        found.insert(format!("{command} {option}"));
    }
    for subcommand in subcommands {
        collect_usage(&format!("{command} {subcommand}"), found)?;
    }
    Ok(())
}

#[test]
fn commands_and_options_match_the_help() -> anyhow::Result<()> {
    let mut actual = BTreeSet::new();
    collect_usage("kmsd", &mut actual)?;
    let mut listed = Vec::new();
    for section in sections(&files::read(PAGE)?) {
        let Some(command) = code_spans(section.heading).next() else {
            continue;
        };
        listed.push(command.to_owned());
        for row in section.rows() {
            let option = row[0].trim_matches('`').split(' ').next().unwrap_or_default();
            listed.push(format!("{command} {option}"));
        }
    }
    assert_lists_exactly(PAGE, listed, &actual);
    Ok(())
}
