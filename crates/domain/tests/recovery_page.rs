//! Checks the rule tables in `docs/internals/recovery.md` against the code.

use kms_domain::RULE_TABLES;

const PAGE: &str = include_str!("../../../docs/internals/recovery.md");

/// The name in backticks that directly follows `prefix`.
fn name_after<'a>(prefix: &str, line: &'a str) -> Option<&'a str> {
    let (name, _) = line.strip_prefix(prefix)?.strip_prefix('`')?.split_once('`')?;
    Some(name)
}

/// Each subheading of the section "Rule tables", with the names in the first column of its table.
fn documented_tables() -> Vec<(&'static str, Vec<&'static str>)> {
    let section = PAGE.lines().skip_while(|line| *line != "## Rule tables").skip(1);
    let mut tables: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in section.take_while(|line| !line.starts_with("## ")) {
        if let Some(decision) = name_after("### ", line) {
            tables.push((decision, Vec::new()));
        } else if let Some(rule) = name_after("| ", line) {
            let (_, rules) = tables.last_mut().expect("every table follows a subheading");
            rules.push(rule);
        }
    }
    tables
}

#[test]
fn recovery_page_lists_every_named_rule_in_order() {
    let declared: Vec<_> = RULE_TABLES
        .iter()
        .map(|table| (table.decision, table.rules.to_vec()))
        .collect();
    assert_eq!(
        documented_tables(),
        declared,
        "update the rule tables in docs/internals/recovery.md"
    );
}
