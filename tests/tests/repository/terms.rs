//! Checks that two sites can be installed and recovered with few terms.

use super::{files, markdown};
use std::collections::BTreeSet;

const TERMS_MAX: usize = 15;

/// The pages with which a newcomer installs two sites, gives an application a key, and recovers.
const PAGES: [&str; 7] = [
    "docs/concepts/guarantees.md",
    "docs/concepts/sites.md",
    "docs/guides/access.md",
    "docs/operations/setup.md",
    "docs/operations/two-sites.md",
    "docs/runbooks/README.md",
    "docs/runbooks/recover.md",
];

/// The beginnings of terms that those pages do without. They may still quote the output of a command.
const FURTHER_TERMS: [&str; 17] = [
    "archived log",
    "council",
    "dismiss",
    "home region",
    "identities",
    "incarnation",
    "paired",
    "pairing",
    "primary",
    "protected account",
    "protected key",
    "quorum",
    "readmi",
    "resolution",
    "split brain",
    "stand-in",
    "successor",
];

/// Returns a page's headings and text in lower case on one line, without code and the destinations of links.
fn prose(page: &str) -> String {
    let mut text = String::new();
    for section in markdown::sections(page) {
        text += &format!(" {} {}", section.heading, section.lines.join(" "));
    }

    let without_code: String = text.split('`').step_by(2).collect();
    let mut parts = without_code.split("](");
    let mut prose = parts.next().unwrap_or_default().to_owned();
    prose.extend(parts.map(|part| part.split_once(')').map_or(part, |(_, rest)| rest)));
    prose.to_lowercase()
}

fn bold_terms(text: &str) -> BTreeSet<String> {
    text.split("**")
        .skip(1)
        .step_by(2)
        .map(str::to_lowercase)
        .collect()
}

#[test]
fn introduction_to_two_sites_defines_the_first_terms_of_the_glossary() -> anyhow::Result<()> {
    let glossary = files::read("docs/concepts/glossary.md")?;
    let first_section = glossary.split("\n## ").nth(1).unwrap_or_default();
    let listed = bold_terms(first_section);

    assert!((1..=TERMS_MAX).contains(&listed.len()), "{listed:?}");
    assert_eq!(bold_terms(&files::read("docs/concepts/sites.md")?), listed);
    Ok(())
}

#[test]
fn pages_for_two_sites_use_no_further_term() -> anyhow::Result<()> {
    assert_eq!(prose("# A\n[B](c.md#d) `e`\n```\nf\n```").trim(), "a [b");

    let mut found = Vec::new();
    for page in PAGES {
        let prose = prose(&files::read(page)?);
        let used = FURTHER_TERMS.iter().filter(|term| prose.contains(**term));
        found.extend(used.map(|term| format!("{page}: {term}")));
    }
    assert!(found.is_empty(), "use plain words for these: {found:#?}");
    Ok(())
}
