//! The alert rules and the manual cover every problem. `kms-server` checks that the metrics exist.

use std::path::Path;

use kms_diagnosis::ProblemKind;

const ALERTS: &str = include_str!("../../../docs/alerts.yml");
const MANUAL: &str = include_str!("../../../docs/reference/problems.md");

#[test]
fn every_problem_has_an_alert_on_its_metric() {
    for kind in ProblemKind::ALL {
        let mut rules = ALERTS.split("- alert: ");
        let rule = rules.find(|rule| rule.lines().next() == Some(kind.alert()));
        let expression = rule.and_then(|rule| rule.split_once("expr:")?.1.split("for:").next());
        let mut words = expression
            .unwrap_or_default()
            .split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        assert!(
            words.any(|word| word == kind.metric()),
            "{} does not use {}",
            kind.alert(),
            kind.metric()
        );
    }
}

#[test]
fn manual_lists_every_problem_with_metric_and_alert() {
    let listed: Vec<[&str; 3]> = MANUAL
        .split("\n## ")
        .skip(1)
        .map(|section| {
            let name_after = |label: &str| {
                let rest = section.lines().find_map(|line| line.strip_prefix(label));
                rest.unwrap_or_default().trim_matches('`')
            };
            [name_after("`"), name_after("- Metric: "), name_after("- Alert: ")]
        })
        .collect();
    let known: Vec<_> = ProblemKind::ALL
        .iter()
        .map(|kind| [kind.code(), kind.metric(), kind.alert()])
        .collect();
    assert_eq!(listed, known);
}

#[test]
fn every_problem_cites_an_existing_page() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for kind in ProblemKind::ALL {
        assert!(
            root.join(kind.runbook()).is_file(),
            "{} is missing",
            kind.runbook()
        );
    }
}
