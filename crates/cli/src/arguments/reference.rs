//! Generates docs/reference/kmsctl.md from the clap definitions, and checks that the page is up to date.

use std::path::Path;
use std::{env, fs};

use clap::{Arg, ArgAction, Command, CommandFactory};

use super::Arguments;
use super::groups::{GROUPS, summary};

const PAGE: &str = "docs/reference/kmsctl.md";
const UPDATE_COMMAND: &str = "CONCORD_UPDATE_DOCS=1 cargo test -p kms-cli --bin kmsctl reference";

fn root_command() -> Command {
    let mut root = Arguments::command().disable_help_subcommand(true);
    root.build();
    root
}

/// Renders the whole page. Blocks are separated by blank lines.
fn render() -> String {
    let root = root_command();
    let mut blocks = vec![
        "# kmsctl".to_owned(),
        format!("<!-- Generated from the help texts in crates/cli. To update: {UPDATE_COMMAND} -->"),
        "`kmsctl` is the command line of Concord KMS. `kmsctl COMMAND --help` prints the \
         same text as this page."
            .to_owned(),
    ];
    let index = GROUPS.iter().map(|group| {
        let link = |command: &Command| format!("[{0}](#kmsctl-{0})", command.get_name());
        let links: Vec<String> = group.commands(&root).into_iter().map(link).collect();
        format!("- **{}:** {}", group.heading, links.join(", "))
    });
    blocks.push(index.collect::<Vec<_>>().join("\n"));

    blocks.push("## Global options".to_owned());
    blocks.extend(argument_table(
        root.get_arguments().filter(|argument| argument.is_global_set()),
    ));
    blocks.push("## Exit statuses".to_owned());
    blocks.extend(notes(&root));

    for group in GROUPS {
        blocks.push(format!("## {}", group.heading));
        for command in group.commands(&root) {
            render_command(command, "###", &mut blocks);
        }
    }
    blocks.join("\n\n") + "\n"
}

/// Appends the section of `command`, followed by the sections of its subcommands.
fn render_command(command: &Command, heading_marks: &str, blocks: &mut Vec<String>) {
    blocks.push(format!("{heading_marks} {}", command.get_bin_name().unwrap()));
    let description = command
        .get_long_about()
        .map_or_else(|| summary(command), ToString::to_string);
    blocks.push(escape(&description));
    if !command.is_subcommand_required_set() {
        let usage = command.clone().render_usage().to_string();
        let lines = usage.trim_start_matches("Usage:").lines();
        blocks.extend(lines.map(|line| format!("Usage: `{}`", line.trim())));
    }
    blocks.extend(argument_table(own_arguments(command)));
    blocks.extend(notes(command));
    for subcommand in visible_subcommands(command) {
        render_command(subcommand, "####", blocks);
    }
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
}

/// Returns the visible arguments of `command`, without `--help` and the global options.
fn own_arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| {
        !argument.is_global_set()
            && !argument.is_hide_set()
            && !matches!(argument.get_action(), ArgAction::Help)
    })
}

/// Renders the text after a command's options verbatim, because it contains formatted examples.
fn notes(command: &Command) -> Option<String> {
    let text = command
        .get_after_long_help()
        .or(command.get_after_help())?
        .to_string();
    Some(format!("```text\n{}\n```", text.trim_end()))
}

/// Renders a table with one row per argument. Returns `None` if there are no arguments.
fn argument_table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> Option<String> {
    let row = |argument: &Arg| {
        let short = argument
            .get_short()
            .map(|short| format!("-{short}, "))
            .unwrap_or_default();
        let description = escape(&describe(argument)).replace('\n', " ");
        format!("| `{short}{argument}` | {} |", description.replace('|', "\\|"))
    };
    let rows: Vec<String> = arguments.map(row).collect();
    (!rows.is_empty()).then(|| format!("| Argument | Description |\n|---|---|\n{}", rows.join("\n")))
}

/// Returns an argument's help with the values, default and environment variable that clap appends to it.
fn describe(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help());
    let mut text = help.map(ToString::to_string).unwrap_or_default();
    if !argument.get_action().takes_values() {
        return text;
    }
    let values = argument.get_possible_values();
    let values = values.iter().map(|value| match value.get_help() {
        Some(help) => format!("`{}` ({help})", value.get_name()),
        None => format!("`{}`", value.get_name()),
    });
    let defaults = argument.get_default_values().iter();
    let defaults = defaults.map(|value| value.to_string_lossy().into_owned());
    let variable = argument.get_env().map(|name| name.to_string_lossy().into_owned());
    for (label, detail) in [
        ("values", values.collect::<Vec<_>>().join(", ")),
        ("default", defaults.collect::<Vec<_>>().join(", ")),
        ("env", variable.unwrap_or_default()),
    ] {
        if !detail.is_empty() {
            text.push_str(&format!(" [{label}: {detail}]"));
        }
    }
    text
}

/// Escapes the characters that Markdown would read as HTML or emphasis, except inside code spans.
fn escape(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.replace('<', "&lt;").replace('*', "\\*"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}

#[test]
fn reference_page_matches_the_command_definitions() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(PAGE);
    let expected = render();
    if env::var_os("CONCORD_UPDATE_DOCS").is_some_and(|value| value == "1") {
        fs::write(&path, &expected).unwrap();
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|page| page == expected);
    assert!(is_current, "{PAGE} is missing or stale; run `{UPDATE_COMMAND}`");
}

#[test]
fn every_command_and_argument_has_help() {
    let root = root_command();
    let mut commands: Vec<&Command> = visible_subcommands(&root).collect();
    while let Some(command) = commands.pop() {
        let name = command.get_bin_name().unwrap();
        assert!(command.get_about().is_some(), "{name} has no help");
        for argument in own_arguments(command) {
            assert!(argument.get_help().is_some(), "{name}: {argument} has no help");
        }
        commands.extend(visible_subcommands(command));
    }
}
