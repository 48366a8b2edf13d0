//! Prints results as tables or JSON. Tables are built from the JSON value, so that they never show data that
//! the JSON lacks.

pub(crate) mod keys;
pub(crate) mod lost_revocations;
pub(crate) mod nodes;
pub(crate) mod notices;
pub(crate) mod report;
pub(crate) mod restored_access;
pub(crate) mod rolled_back;
pub(crate) mod status;
pub(crate) mod trails;

use std::borrow::Cow;
use std::ffi::OsString;
use std::io::{self, Write};

use clap::ValueEnum;
use kms_text::escape_for_terminal;
use serde_json::Value;
use unicode_width::UnicodeWidthStr;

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

/// A row of a table or a report. A type of its own is faster than a JSON value, for a report of many rows.
pub(crate) trait Row {
    /// The text at a column's pointer, after [`on_one_line`]. Empty if there is none.
    fn text(&self, pointer: &str) -> Cow<'_, str>;
}

impl Row for Value {
    fn text(&self, pointer: &str) -> Cow<'_, str> {
        let value = self.pointer(pointer);
        let text = cell(value);
        let is_absent = text == "-" && value.and_then(Self::as_str) != Some("-");
        if is_absent { "".into() } else { text.into() }
    }
}

/// Prints `value` as JSON, or the text that `table` returns, depending on `format`.
pub(crate) fn print(format: Format, value: &Value, table: impl FnOnce() -> String) -> Result<(), Failure> {
    match format {
        Format::Json => print_text(&json_text(value)),
        Format::Table => print_text(&table()),
    }
}

/// Like [`print()`], for a response whose member `Gaps` says what it may lack. A table is followed by those sentences.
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
    // A long report would spend much of its time on looking for controls character by character.
    let is_plain = text.split('\n').all(is_printable_ascii);
    let text = if is_plain {
        text.into()
    } else {
        escape_for_terminal(text)
    };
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
    table_of(rows, columns)
}

fn table_of(rows: &[impl Row], columns: &[Column]) -> String {
    let mut cells: Vec<Cow<'_, str>> = columns.iter().map(|(heading, _)| (*heading).into()).collect();
    for row in rows {
        let texts = columns.iter().map(|(_, pointer)| row.text(pointer));
        cells.extend(texts.map(|text| if text.is_empty() { "-".into() } else { text }));
    }
    aligned(&cells, columns.len())
}

/// Formats `record` as a two-column table of labels and values. Lines whose value is missing are omitted.
pub(crate) fn record(record: &Value, lines: &[Column]) -> String {
    let mut cells: Vec<Cow<'_, str>> = Vec::new();
    for (heading, pointer) in lines {
        if let Some(value) = record.pointer(pointer) {
            cells.extend([(*heading).into(), cell(Some(value)).into()]);
        }
    }
    aligned(&cells, 2)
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
        on_one_line(text.into()).into_owned()
    }
}

/// Keeps a cell on one line, and escapes it before a table measures its width.
pub(crate) fn on_one_line(text: Cow<'_, str>) -> Cow<'_, str> {
    if is_printable_ascii(&text) {
        return text;
    }
    escape_for_terminal(&text.replace(char::is_control, " "))
        .into_owned()
        .into()
}

fn is_printable_ascii(text: &str) -> bool {
    // Without an early exit, the compiler tests many bytes at once.
    text.bytes()
        .fold(true, |is_so, byte| is_so & matches!(byte, b' '..=b'~'))
}

/// Arranges cells in lines of `columns` each, with two spaces between the columns.
fn aligned(cells: &[Cow<'_, str>], columns: usize) -> String {
    let width_of = |cell: &str| if cell.is_ascii() { cell.len() } else { cell.width() };
    let mut widths = vec![0; columns];
    for line in cells.chunks(columns.max(1)) {
        for (width, cell) in widths.iter_mut().zip(line) {
            *width = width_of(cell).max(*width);
        }
    }

    let mut text = String::new();
    let spaces = " ".repeat(widths.iter().max().unwrap_or(&0) + 2);
    for line in cells.chunks(columns.max(1)) {
        let start = text.len();
        for (width, cell) in widths.iter().zip(line) {
            text.extend([cell, &spaces[..width + 2 - width_of(cell)]]);
        }
        text.truncate(start + text[start..].trim_end().len());
        text.push('\n');
    }
    text.pop();
    text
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
    fn list_aligns_by_the_width_on_a_terminal() {
        let rows = [json!({"A": "鍵", "B": 1}), json!({"A": "é", "B": 2})];
        assert_eq!(list(&rows, &[("A", "/A"), ("B", "/B")]), "A   B\n鍵  1\né   2");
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
