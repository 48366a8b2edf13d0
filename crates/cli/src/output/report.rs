//! Prints an answer for an auditor as a table, as JSON or as CSV, and names what it lacks.
//!
//! Rows are printed as they arrive, so a report of any size needs the memory of one page.

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{Column, Format, Row, list, print_bytes, print_stderr, print_text, table_of};
use crate::failure::Failure;
use crate::gap::Gap;

/// The option that every report has.
#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub(crate) struct ReportArgs {
    /// Print CSV that is safe to open in a spreadsheet
    #[arg(long)]
    pub(crate) csv: bool,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Form {
    Table,
    Json,
    Csv,
}

/// A report that is being printed.
pub(crate) struct Report<'c> {
    form: Form,
    /// The JSON member that lists the rows.
    member: &'static str,
    columns: &'c [Column],
    has_rows: bool,
    /// A description of the rows that `--limit` has cut off.
    truncation: Option<&'static str>,
}

impl<'c> Report<'c> {
    /// Prints nothing yet, so a command that fails before its first row leaves no partial output.
    pub(crate) fn new(
        format: Format,
        arguments: ReportArgs,
        member: &'static str,
        columns: &'c [Column],
    ) -> Result<Self, Failure> {
        let form = match (format, arguments.csv) {
            (Format::Table, false) => Form::Table,
            (Format::Table, true) => Form::Csv,
            (Format::Json, false) => Form::Json,
            (Format::Json, true) => return Err(Failure::Usage("choose --csv or --output json".to_owned())),
        };
        Ok(Self {
            form,
            member,
            columns,
            has_rows: false,
            truncation: None,
        })
    }

    /// Prints one page of rows. JSON has all their members, and the other forms only the columns.
    pub(crate) fn rows(&mut self, rows: &[impl Row + Serialize]) -> Result<(), Failure> {
        if rows.is_empty() {
            return Ok(());
        }
        let is_first = !std::mem::replace(&mut self.has_rows, true);

        match self.form {
            // Each page has its own widths, and therefore its own headings.
            Form::Table => print_text(&table_of(rows, self.columns)),
            Form::Json => {
                let lines: Result<Vec<String>, _> = rows.iter().map(serde_json::to_string).collect();
                let lines =
                    lines.map_err(|error| Failure::local("cannot format the report")(error.into()))?;
                let start = if is_first {
                    self.json_start()
                } else {
                    ",".to_owned()
                };
                print_text(&format!("{start}\n{}", lines.join(",\n")))
            }
            Form::Csv => {
                let mut text = if is_first { self.csv_start() } else { String::new() };
                for row in rows {
                    add_csv_line(
                        &mut text,
                        self.columns.iter().map(|(_, pointer)| row.text(pointer)),
                    );
                }
                print_bytes(text.as_bytes())
            }
        }
    }

    /// Says whether the report has stopped at its limit, and what it then lacks. JSON gets the member `Truncated`.
    pub(crate) fn limit(&mut self, is_truncated: bool, missing: &'static str) -> Map<String, Value> {
        self.truncation = is_truncated.then_some(missing);
        Map::from_iter([("Truncated".to_owned(), is_truncated.into())])
    }

    /// Like [`Self::end`], but CSV fails if a repetition could close a gap. A script redirects it to a file, and checks
    /// only the exit status.
    pub(crate) fn finish(self, gaps: &[Gap], more: Map<String, Value>) -> Result<(), Failure> {
        let fails = self.form == Form::Csv && !gaps.iter().all(Gap::is_lasting);
        self.end(gaps, more)?;
        if fails {
            return Err(Failure::ExportIncomplete);
        }
        Ok(())
    }

    /// Ends the report. `gaps` name what it does not cover, such as a site that is down. JSON has
    /// them as `Gaps`, beside the members of `more`. The other forms print them to standard error, and CSV also as rows.
    pub(crate) fn end(self, gaps: &[Gap], mut more: Map<String, Value>) -> Result<(), Failure> {
        let missing = gaps.iter().map(Gap::sentence).chain(self.truncation);
        let missing: Vec<String> = missing.map(|gap| format!("incomplete: {gap}")).collect();

        match self.form {
            Form::Json => {
                more.insert("Gaps".to_owned(), json!(gaps));
                let members = Value::Object(more).to_string();
                let start = if self.has_rows {
                    String::new()
                } else {
                    self.json_start()
                };
                return print_text(&format!("{start}],{}", members.trim_start_matches('{')));
            }
            Form::Table if !self.has_rows => print_text(&list(&[], self.columns))?,
            Form::Table => {}
            Form::Csv => print_bytes(self.csv_end(&missing).as_bytes())?,
        }

        for line in &missing {
            print_stderr(line);
        }
        Ok(())
    }

    /// Returns a row for each of `notes`, with all columns, because some parsers reject a shorter one.
    fn csv_end(&self, notes: &[String]) -> String {
        let mut text = if self.has_rows {
            String::new()
        } else {
            self.csv_start()
        };
        for note in notes {
            let cells = std::iter::once(note.as_str()).chain(std::iter::repeat(""));
            add_csv_line(&mut text, cells.take(self.columns.len()));
        }
        text
    }

    fn json_start(&self) -> String {
        format!("{{{}:[", Value::from(self.member))
    }

    /// The byte order mark makes Excel read the file as UTF-8.
    fn csv_start(&self) -> String {
        let mut text = "\u{feff}".to_owned();
        add_csv_line(&mut text, self.columns.iter().map(|(heading, _)| heading));
        text
    }
}

/// Appends a row as in RFC 4180. An apostrophe precedes any text that a spreadsheet could take for a formula, also
/// after a semicolon, at which some locales split cells.
fn add_csv_line(text: &mut String, cells: impl Iterator<Item = impl AsRef<str>>) {
    for (index, cell) in cells.enumerate() {
        text.push_str(if index == 0 { "\"" } else { ",\"" });
        for part in cell.as_ref().split_inclusive(';') {
            let start = part.trim_start_matches(|letter: char| letter.is_whitespace() || letter == '"');
            if start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) {
                text.push('\'');
            }
            for (index, unquoted) in part.split('"').enumerate() {
                text.extend([if index == 0 { "" } else { "\"\"" }, unquoted]);
            }
        }
        text.push('"');
    }
    text.push_str("\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit_code::ExitCode;

    #[test]
    fn csv_with_gaps_names_them_and_fails() {
        let report = |csv| {
            Report::new(
                Format::Table,
                ReportArgs { csv },
                "Rows",
                &[("A", "/A"), ("B", "/B")],
            )
            .unwrap()
        };
        let gaps = [Gap::new("a site is down".to_owned())];
        assert_eq!(
            report(true).csv_end(&[gaps[0].to_string()]),
            "\u{feff}\"A\",\"B\"\r\n\"a site is down\",\"\"\r\n"
        );

        let failure = report(true).finish(&gaps, Map::new()).unwrap_err();
        assert_eq!(failure.exit_code(), ExitCode::Unavailable);
        assert!(report(false).finish(&gaps, Map::new()).is_ok());

        let lasting = [Gap::retired_site("us-east-1")];
        assert!(report(true).finish(&lasting, Map::new()).is_ok());
    }

    #[test]
    fn csv_quotes_text_and_defuses_formulas() {
        let values = [
            json!("a \"b\", c"),
            json!(" =1+1"),
            json!("x;@SUM(A1)"),
            json!(null),
            json!(["a", "b"]),
        ];
        let mut line = String::new();
        add_csv_line(&mut line, values.iter().map(|value| value.text("")));
        assert_eq!(
            line,
            "\"a \"\"b\"\", c\",\"' =1+1\",\"x;'@SUM(A1)\",\"\",\"a, b\"\r\n"
        );
    }
}
