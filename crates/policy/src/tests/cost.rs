//! Checks that legitimate policies fit in the step budget.

use super::{ACCOUNT, Scenario, user};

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
