//! Prints results as tables or JSON. Tables are built from the JSON value, so that they never show data that
//! the JSON lacks.

pub(crate) mod report;

use std::ffi::OsString;
use std::io::{self, Write};

use clap::ValueEnum;
use comfy_table::{Table, presets};
use kms_text::escape_for_terminal;
use serde_json::Value;

use crate::failure::Failure;

/// How results are printed.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
pub(crate) enum Format {
    /// Aligned columns; the layout may change between versions
    #[default]
    Table,
    /// JSON with AWS's member names; later versions only add members
    Json,
}

impl Format {
    /// Returns whether the raw arguments request JSON output. Used to format the error when clap cannot parse
    /// them.
    pub(crate) fn is_json_requested(arguments: impl Iterator<Item = OsString>) -> bool {
        let words: Vec<_> = arguments
            .map(|word| word.to_string_lossy().into_owned())
            .collect();
        let line = words.join(" ");
        ["--output json", "--output=json", "-o json", "-o=json", "-ojson"]
            .iter()
            .any(|spelling| line.contains(spelling))
    }
}

/// A column or line of a table: its heading and the JSON pointer of its value.
pub(crate) type Column = (&'static str, &'static str);

/// Prints `value` as JSON, or the text that `table` returns, depending on `format`.
pub(crate) fn print(format: Format, value: &Value, table: impl FnOnce() -> String) -> Result<(), Failure> {
    match format {
        Format::Json => print_text(&json_text(value)),
        Format::Table => print_text(&table()),
    }
}

/// Like [`print`], for a response whose member `Gaps` says what it may lack. A table is followed by those sentences.
pub(crate) fn print_with_gaps(
    format: Format,
    value: &Value,
    table: impl FnOnce() -> String,
) -> Result<(), Failure> {
    print(format, value, table)?;
    if format == Format::Table {
        for gap in value["Gaps"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
        {
            print_stderr(&format!("incomplete: {gap}"));
        }
    }
    Ok(())
}

/// Reports the success of a command that returns no data: `sentence` in table format, `{}` in JSON.
pub(crate) fn done(format: Format, sentence: &str) -> Result<(), Failure> {
    print(format, &serde_json::json!({}), || sentence.to_owned())
}

/// Prints `text` and a line end, with terminal controls escaped.
pub(crate) fn print_text(text: &str) -> Result<(), Failure> {
    let text = escape_for_terminal(text);
    print_bytes(format!("{}\n", text.trim_end_matches('\n')).as_bytes())
}

/// Prints bytes unchanged. A broken pipe is not an error.
pub(crate) fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::local("cannot write to standard output")(error))
        }
        _ => Ok(()),
    }
}

/// Prints a line to standard error, with terminal controls escaped. Notes, prompts and errors use this.
pub(crate) fn print_stderr(text: &str) {
    // A failure to write to standard error cannot be reported anywhere.
    let _ = writeln!(io::stderr().lock(), "{}", escape_for_terminal(text));
}

/// Formats `value` as indented JSON.
pub(crate) fn json_text(value: &Value) -> String {
    format!("{value:#}")
}

/// Formats a table with a header and one row for each element of `rows`.
pub(crate) fn list(rows: &[Value], columns: &[Column]) -> String {
    let mut table = new_table();
    table.set_header(columns.iter().map(|(heading, _)| *heading));
    for row in rows {
        table.add_row(columns.iter().map(|(_, pointer)| cell(row.pointer(pointer))));
    }
    text_of(&table)
}

/// Formats `record` as a two-column table of labels and values. Lines whose value is missing are omitted.
pub(crate) fn record(record: &Value, lines: &[Column]) -> String {
    let mut table = new_table();
    for (heading, pointer) in lines {
        if let Some(value) = record.pointer(pointer) {
            table.add_row([(*heading).to_owned(), cell(Some(value))]);
        }
    }
    text_of(&table)
}

/// The text of a value in a table; `-` for an absent or empty one.
fn cell(value: Option<&Value>) -> String {
    let text = match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(values)) => values
            .iter()
            .map(|value| cell(Some(value)))
            .collect::<Vec<_>>()
            .join(", "),
        Some(Value::Object(members)) => members
            .iter()
            .map(|(name, value)| format!("{name}={}", cell(Some(value))))
            .collect::<Vec<_>>()
            .join(" "),
        Some(value @ (Value::Bool(_) | Value::Number(_))) => value.to_string(),
    };
    if text.is_empty() {
        "-".to_owned()
    } else {
        // A cell stays on one line, and is escaped before the table measures its width.
        escape_for_terminal(&text.replace(char::is_control, " ")).into_owned()
    }
}

fn new_table() -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table
}

/// Renders the table without leading and trailing padding.
fn text_of(table: &Table) -> String {
    let lines: Vec<String> = table
        .lines()
        .map(|line| line.strip_prefix(' ').unwrap_or(&line).trim_end().to_owned())
        .collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{list, record};

    #[test]
    fn list_aligns_columns_and_shows_dash_for_missing_values() {
        let rows = [
            json!({"Name": "alias/a", "Key": {"Id": "1"}}),
            json!({"Name": "alias/longer", "Key": {}}),
        ];
        let table = list(&rows, &[("ALIAS", "/Name"), ("KEY", "/Key/Id")]);
        assert_eq!(table, "ALIAS         KEY\nalias/a       1\nalias/longer  -");
    }

    #[test]
    fn record_omits_missing_values() {
        let table = record(
            &json!({"A": true, "L": ["x", "y"]}),
            &[("a", "/A"), ("b", "/B"), ("list", "/L")],
        );
        assert_eq!(table, "a     true\nlist  x, y");
    }

    #[test]
    fn control_characters_in_a_cell_become_spaces() {
        assert_eq!(
            record(&json!({"A": "x\ny\u{1b}[2J"}), &[("a", "/A")]),
            "a  x y [2J"
        );
    }
}
