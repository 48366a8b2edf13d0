//! Checks that work is charged to the step budget, and that legitimate policies fit in it.

use super::{ACCOUNT, Scenario, TestFacts, user};
use crate::budget::{Context, DECISION_STEPS_MAX};
use crate::template::{Comparison, Template, Variables};

/// The size limit of a managed policy. A user can have ten, and ten more in each of its ten groups.
const MANAGED_POLICY_CHARACTERS_MAX: usize = 6144;

#[test]
fn largest_allowed_policy_set_fits_in_the_budget() {
    let key = |index: usize| format!(r#""arn:aws:kms:*:{ACCOUNT}:key/5a5a5a5a-5a5a-5a5a-5a5a-{index:012}""#);
    let count = MANAGED_POLICY_CHARACTERS_MAX / (key(0).len() + 1) - 1;
    let keys: Vec<String> = (0..count).map(key).collect();
    let list = keys.join(",");
    let mut scenario = Scenario::from(user());
    for effect in ["Deny", "Allow"] {
        for _ in 0..55 {
            scenario = scenario.identity(&format!(
                r#""Effect":"{effect}","Action":"kms:*","Resource":[{list}]"#
            ));
        }
    }
    assert!(!scenario.decide().allowed);
    let scenario = scenario.identity(r#""Effect":"Allow","Action":"kms:*","Resource":"*""#);
    assert!(scenario.decide().allowed, "{:?}", scenario.decide());
}

/// The steps that one comparison costs. The variable `aws:username` has 400 bytes.
fn steps(comparison: Comparison, template: &str, value: &str) -> usize {
    let known = TestFacts::new(&[("aws:username", "a".repeat(400).leak())]);
    let template = Template::parse(template, comparison, Variables::Replaced).unwrap();
    let mut context = Context::new(&known);
    let value = comparison.normalize(value, &mut context).unwrap();
    template.matches(&value, &mut context).unwrap();
    DECISION_STEPS_MAX - std::iter::from_fn(|| context.charge(1).ok()).count()
}

#[test]
fn comparisons_are_charged_for_the_bytes_that_they_read() {
    let long = "a".repeat(160);
    for (comparison, template, value, expected) in [
        (Comparison::Exact, "", "", 2),
        // One step for 16 bytes.
        (Comparison::Exact, &long, &long, 2 + 10),
        // Ten steps for each byte that is converted to lower case.
        (Comparison::IgnoreCase, "", &long, 2 + 1_600),
        // The lookup, and one step for 4 bytes of the variable.
        (Comparison::Exact, "${aws:username}", "", 2 + 51 + 100),
        // One step for each character that a wildcard reads. A final `*` reads none.
        (Comparison::Like, &"?".repeat(160), &long, 3 + 160),
        (Comparison::Like, "a*", &long, 4),
    ] {
        assert_eq!(steps(comparison, template, value), expected, "{template}");
    }
}
