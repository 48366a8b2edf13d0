//! Parses the subset of Markdown that the manual uses.

use std::collections::BTreeSet;
use std::fmt::Debug;

/// A heading and the lines up to the next heading of any level, without fenced code blocks.
pub(super) struct Section<'a> {
    pub(super) heading: &'a str,
    pub(super) lines: Vec<&'a str>,
}

impl<'a> Section<'a> {
    /// Returns the cells of each table row, except for header rows.
    pub(super) fn rows(&self) -> Vec<Vec<&'a str>> {
        let mut rows = Vec::new();
        for &line in &self.lines {
            if line.starts_with("|--") {
                rows.pop();
            } else if let Some(cells) = line.strip_prefix('|').and_then(|rest| rest.strip_suffix('|')) {
                rows.push(cells.split('|').map(str::trim).collect());
            }
        }
        rows
    }
}

/// Splits a page at its headings. The first section has an empty heading, and holds any text before them.
pub(super) fn sections(page: &str) -> Vec<Section<'_>> {
    let mut sections = vec![Section {
        heading: "",
        lines: Vec::new(),
    }];
    let mut in_code = false;
    for line in page.lines() {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        if in_code || is_fence {
            continue;
        }
        match line
            .strip_prefix('#')
            .and_then(|rest| rest.trim_start_matches('#').strip_prefix(' '))
        {
            Some(heading) => sections.push(Section {
                heading,
                lines: Vec::new(),
            }),
            None => sections.last_mut().unwrap().lines.push(line),
        }
    }
    sections
}

/// Returns the parts of `text` that are between backticks.
pub(super) fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Returns the contents of the fenced blocks that are marked `sh`.
pub(super) fn shell_blocks(page: &str) -> Vec<&str> {
    let blocks = page.split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix("sh\n")).collect()
}

/// Asserts that a page lists each item of the code exactly once, and nothing else.
#[track_caller]
pub(super) fn assert_lists_exactly<T: Ord + Debug>(page: &str, listed: Vec<T>, actual: &BTreeSet<T>) {
    assert!(!actual.is_empty(), "found nothing to compare with {page}");
    let mut documented = BTreeSet::new();
    for item in listed {
        assert!(!documented.contains(&item), "{page} lists {item:?} twice");
        documented.insert(item);
    }
    let missing: Vec<_> = actual.difference(&documented).collect();
    let unknown: Vec<_> = documented.difference(actual).collect();
    assert!(
        missing.is_empty() && unknown.is_empty(),
        "missing from {page}: {missing:?}\nonly in that page: {unknown:?}"
    );
}
