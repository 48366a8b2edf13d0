//! Every `kmsctl` or `kmsd` command and option that a help text, a message or a page names must exist.

use super::files;
use kms_harness::test_cluster::binaries;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

const FOLDERS: [&str; 6] = [
    "cluster-configs",
    "crates",
    "docs",
    "packaging",
    "proto",
    "scripts",
];

/// The texts before a program's name that distinguish a command line from a sentence.
const COMMAND_STARTS: [&str; 4] = ["`", "$ ", "  ", "un: "];

/// The calls that build a `kmsctl` command from a region and words, in the diagnosis and in the console.
const BUILDERS: [&str; 2] = ["topology.command(", "kmsctl("];

/// A program, and its responses to the arguments that have been tried.
struct Program {
    path: PathBuf,
    responses: BTreeMap<String, String>,
}

impl Program {
    /// Returns the help or the error for these arguments. Unlike a list from the help, this also covers
    /// aliases, and hidden commands and options.
    fn help(&mut self, arguments: &str) -> String {
        let run = || {
            let output = Command::new(&self.path)
                .args(arguments.split_whitespace())
                .arg("-h")
                .output()
                .unwrap();
            String::from_utf8([output.stderr, output.stdout].concat()).unwrap()
        };
        self.responses
            .entry(arguments.to_owned())
            .or_insert_with(run)
            .clone()
    }

    fn knows(&mut self, arguments: &str) -> bool {
        let response = self.help(arguments);
        !response.contains("unrecognized subcommand") && !response.contains("unexpected argument")
    }

    /// Returns the first unknown command or option in `line`, which follows the program's name.
    fn unknown_word<'a>(&mut self, line: &'a str) -> Option<&'a str> {
        let mut command = String::new();
        let mut words = line.split_whitespace();
        while let Some(word) = words.next() {
            let help = self.help(&command);
            let name = word.split('=').next()?.trim_end_matches(['.', ',', ':']);
            let is_literal = name
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
            if is_literal && name.starts_with('-') && name.contains(char::is_alphabetic) {
                let declaration = help
                    .lines()
                    .filter_map(|line| line.trim().split("  ").next())
                    .find(|entry| entry.starts_with('-') && entry.split([' ', ',']).any(|part| part == name));
                match declaration {
                    Some(entry) if entry.contains(" <") && word == name => _ = words.next(),
                    None if !self.knows(&format!("{command} {name}")) => return Some(name),
                    _ => {}
                }
            } else if help.contains("<COMMAND>") || help.contains("[COMMAND]") {
                if is_literal && name != "help" {
                    command = format!("{command} {name}");
                    if !self.knows(&command) {
                        return Some(name);
                    }
                } else if !name.contains('.') {
                    // A placeholder can stand for any command.
                    break;
                }
            }
            if word.ends_with(['.', ',', ':']) {
                break;
            }
        }
        None
    }
}

/// Joins the lines of a comment, and those that end in a backslash.
fn join_lines(text: &str) -> String {
    let mut joined = String::new();
    for line in text.lines() {
        let trimmed = line.trim_start();
        if joined.ends_with(" \\") {
            joined.pop();
            joined += trimmed;
        } else if let Some(comment) = trimmed.strip_prefix("///").or(trimmed.strip_prefix("//!")) {
            joined += comment;
        } else {
            joined.push('\n');
            joined += line;
        }
    }
    joined
}

/// Returns the arguments of each command line of the program `name` in `text`.
fn command_lines(text: &str, name: &str, program: &mut Program) -> Vec<String> {
    let mut lines = Vec::new();
    for (start, found) in text.match_indices(&format!("{name} ")) {
        let before = &text[..start];
        let is_end =
            |character| "`\"'|;&()#\\".contains(character) || (character == '\n' && !before.ends_with('`'));
        let line = text[start + found.len()..]
            .split(is_end)
            .next()
            .unwrap_or_default();
        let first = line.split(' ').next().unwrap_or_default();
        let is_command = COMMAND_STARTS.iter().any(|start| before.ends_with(start))
            || program.help("").contains(&format!("\n  {first} "))
            || (first.starts_with('-') && before.ends_with(['\n', '"']));
        if is_command {
            lines.push(line.to_owned());
        }
    }
    lines
}

/// Returns the leading string literals of each call of one of the [`BUILDERS`].
fn built_lines(text: &str) -> impl Iterator<Item = String> {
    BUILDERS
        .iter()
        .flat_map(|builder| text.split(builder).skip(1))
        .map(|call| {
            let arguments = call.split(')').next().unwrap_or_default();
            let words = arguments.split(',').skip(1).map_while(|argument| {
                argument
                    .trim_matches([' ', '\n', '&', '[', ']'])
                    .strip_prefix('"')?
                    .strip_suffix('"')
            });
            words.collect::<Vec<_>>().join(" ")
        })
}

#[test]
fn commands_in_help_texts_messages_and_pages_exist() -> anyhow::Result<()> {
    let mut paths = vec![PathBuf::from("README.md")];
    for folder in FOLDERS {
        paths.extend(files::list(folder)?);
    }
    paths.retain(|path| !path.to_string_lossy().contains("/tests"));
    let mut problems = Vec::new();
    for (name, path) in [("kmsctl", binaries()?.kmsctl), ("kmsd", binaries()?.kmsd)] {
        let mut program = Program {
            path,
            responses: BTreeMap::new(),
        };
        assert_eq!(program.unknown_word("seal absent"), Some("absent"));
        assert_eq!(program.unknown_word("seal --absent"), Some("--absent"));
        let mut count = 0;
        for path in &paths {
            let Ok(text) = String::from_utf8(std::fs::read(files::absolute(path))?) else {
                continue;
            };
            let text = join_lines(text.split("\nmod tests {").next().unwrap_or_default());
            let mut lines = command_lines(&text, name, &mut program);
            if name == "kmsctl"
                && (path.starts_with("crates/diagnosis") || path.starts_with("crates/console"))
            {
                lines.extend(built_lines(&text));
            }
            count += lines.len();
            for line in lines {
                if let Some(word) = program.unknown_word(&line) {
                    problems.push(format!(
                        "{}: {word} is unknown in `{name} {line}`",
                        path.display()
                    ));
                }
            }
        }
        assert!(count > 100, "found only {count} commands of {name}");
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}
