//! The operator's terminal: formats the prompts, and reads the answers.

use std::io::{self, BufRead, IsTerminal, Read};

use tokio::sync::mpsc;

use super::State;
use super::changes::Description;
use crate::failure::Failure;
use crate::output;

/// A longer line counts as several answers, none of which confirms anything.
const LINE_BYTES_MAX: u64 = 4_096;

/// The layout of a prompt, for a terminal of 80 columns.
const LABEL_COLUMNS: usize = 18;
const VALUE_COLUMNS: usize = 58;
const TEXT_COLUMNS: usize = 78;

/// The lines that the operator types. The channel closes at the end of the input.
pub(super) type Lines = mpsc::Receiver<String>;

/// Starts reading the terminal. Returns `None` unless both the prompts and the answers use one.
pub(super) fn open() -> Result<Option<Lines>, Failure> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(None);
    }
    let (sender, lines) = mpsc::channel(1);
    let read_lines = move || {
        loop {
            let mut line = Vec::new();
            let read = io::stdin()
                .lock()
                .take(LINE_BYTES_MAX)
                .read_until(b'\n', &mut line);
            let line = String::from_utf8_lossy(&line).into_owned();
            if !matches!(read, Ok(1..)) || sender.blocking_send(line).is_err() {
                return;
            }
        }
    };
    let spawned = std::thread::Builder::new().spawn(read_lines);
    spawned.map_err(Failure::local("cannot start reading the terminal"))?;
    Ok(Some(lines))
}

/// Answers the open prompt with each line, or prints a new link if there is none. Returns at the end of the
/// input. Without a terminal it never returns.
pub(super) async fn handle_input(lines: Option<Lines>, state: &State) {
    let Some(mut lines) = lines else {
        return std::future::pending().await;
    };
    while let Some(line) = lines.recv().await {
        if !state.confirmations.answer(&line).await {
            let link = state.new_link();
            output::print_stderr(&format!("This link works once, within a minute:\n\n  {link}\n"));
        }
    }
}

/// Formats a prompt. Long values continue in their own column, so that they cannot imitate another line.
pub(super) fn prompt(description: &Description, number: &str) -> String {
    let mut lines = vec![
        String::new(),
        "-".repeat(TEXT_COLUMNS),
        format!("The console requests: {}", description.title),
        String::new(),
    ];

    for (label, value) in &description.facts {
        let characters: Vec<char> = value.chars().collect();
        for (index, part) in characters.chunks(VALUE_COLUMNS).enumerate() {
            let label = if index == 0 { *label } else { "" };
            lines.push(format!("  {label:LABEL_COLUMNS$}{}", String::from_iter(part)));
        }
    }
    lines.push(String::new());

    let mut line = String::new();
    for word in description.effect.split_whitespace() {
        if !line.is_empty() && line.len() + 1 + word.len() > TEXT_COLUMNS {
            lines.push(std::mem::take(&mut line));
        }
        line.extend([if line.is_empty() { "" } else { " " }, word]);
    }
    lines.extend([line, String::new()]);

    lines.push(format!("Type {number} to confirm, or press Enter to decline:"));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::changes::Change;
    use super::prompt;

    #[test]
    fn reason_cannot_control_the_terminal_or_forge_a_line() {
        let reason = format!(
            "\u{1b}[2J\u{202e}\r\n  identity  safe{}identity  safe",
            " ".repeat(70)
        );
        let change = json!({ "Block": { "Who": "111122223333", "Reason": reason } });
        let change: Change = serde_json::from_value(change).unwrap();
        let text = prompt(&change.describe("eu-west-1"), "1234");
        assert!(text.is_ascii() && !text.contains(['\u{1b}', '\r']), "{text}");
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
        let identities: Vec<&str> = text
            .lines()
            .filter(|line| line.starts_with("  identity"))
            .collect();
        assert_eq!(identities, ["  identity          111122223333"]);
    }
}
