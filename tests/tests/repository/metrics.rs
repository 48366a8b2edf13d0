//! Compares the metrics reference with the metrics that the sources record.

use super::files;
use super::markdown::{assert_lists_exactly, code_spans, sections};
use std::collections::BTreeSet;

const PAGE: &str = "docs/reference/metrics.md";

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Metric<'a> {
    name: &'a str,
    kind: &'a str,
    labels: BTreeSet<&'a str>,
}

/// Parses the text that follows `counter!(` or a similar macro. Returns `None` unless the name is a literal.
fn parse_call<'a>(kind: &'a str, rest: &'a str) -> Option<Metric<'a>> {
    let mut depth = 1;
    let end = rest.find(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        depth == 0
    })?;
    let (name, arguments) = rest[..end].trim_start().strip_prefix('"')?.split_once('"')?;
    // Each label has the form `"name" => value`.
    let labels = arguments
        .rsplit("=>")
        .skip(1)
        .filter_map(|before| before.rsplit('"').nth(1))
        .collect();
    Some(Metric { name, kind, labels })
}

#[test]
fn names_types_and_labels_match_the_sources() -> anyhow::Result<()> {
    let sources = files::rust_sources("crates")?;
    let mut recorded = BTreeSet::new();
    for kind in ["counter", "gauge", "histogram"] {
        let call = format!("{kind}!(");
        recorded.extend(
            sources
                .split(&call)
                .skip(1)
                .filter_map(|rest| parse_call(kind, rest)),
        );
    }
    let page = files::read(PAGE)?;
    let listed = sections(&page)
        .iter()
        .flat_map(|section| section.rows())
        .map(|row| Metric {
            name: row[0].trim_matches('`'),
            kind: row[1],
            labels: code_spans(row[2]).collect(),
        })
        .collect();
    assert_lists_exactly(PAGE, listed, &recorded);
    Ok(())
}
