//! Tables that fit a terminal of 80 columns, by wrapping their last column.

use serde_json::Value;

use crate::output::{self, Column};

/// The default width of a terminal.
const WIDTH: usize = 80;

/// Like [`output::list`], with wrapped lines.
pub(super) fn list(rows: &[Value], columns: &[Column]) -> String {
    fit(&output::list(rows, columns))
}

/// Like [`output::record`], with wrapped lines.
pub(super) fn record(record: &Value, lines: &[Column]) -> String {
    fit(&output::record(record, lines))
}

fn fit(table: &str) -> String {
    let lines: Vec<String> = table.lines().flat_map(wrap).collect();
    lines.join("\n")
}

/// Wraps the last column of `line`, between words where possible.
fn wrap(line: &str) -> Vec<String> {
    // Columns are separated by two spaces, and words by one.
    let start = line.rfind("  ").map_or(0, |at| line[..at].chars().count() + 2);
    let width = WIDTH.saturating_sub(start).max(1);
    let head: String = line.chars().take(start).collect();
    let mut rest: Vec<char> = line.chars().skip(start).collect();

    let mut lines = Vec::new();
    while rest.len() > width {
        let space = rest[..=width].iter().rposition(|letter| *letter == ' ');
        let cut = space.filter(|at| *at > 0).unwrap_or(width);
        let after = rest.split_off(cut);
        lines.push(rest.into_iter().collect::<String>());
        rest = after.into_iter().skip_while(|letter| *letter == ' ').collect();
    }
    lines.push(rest.into_iter().collect());

    let indent = " ".repeat(start);
    let with_head = |(index, text): (usize, &String)| {
        let before = if index == 0 { &head } else { &indent };
        format!("{before}{text}")
    };
    lines.iter().enumerate().map(with_head).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{WIDTH, list};

    #[test]
    fn long_last_column_wraps_without_losing_text() {
        let words = "a word ".repeat(30).trim_end().to_owned();
        let unbroken = "x".repeat(100);
        let rows = [
            json!({"A": 1, "B": words}),
            json!({"A": 2, "B": unbroken}),
            json!({"A": 3}),
        ];
        let table = list(&rows, &[("NODE", "/A"), ("NOTE", "/B")]);
        let lines: Vec<&str> = table.lines().collect();
        assert!(lines.iter().all(|line| line.chars().count() <= WIDTH), "{table}");
        assert!(
            lines[2].starts_with("      a word") || lines[2].starts_with("      word"),
            "{table}"
        );
        let letters = |text: &str| text.chars().filter(|letter| letter.is_alphanumeric()).count();
        assert_eq!(
            letters(&table),
            "NODENOTE123".len() + letters(&words) + unbroken.len()
        );
    }
}
