//! `kmsctl status` has words for every cause that the readiness report can find.

const CAUSES: &str = include_str!("../../../crates/admin/src/recovery/readiness/causes.rs");

/// Maps each code of the report to the words of status, and compares the two on a cluster.
const COMPARISON: &str = include_str!("../../interop/readiness.py");

/// The sources of the reasons in the answer to "lose REGION".
const STATUS: [&str; 3] = [
    include_str!("../../../crates/diagnosis/src/answers/callers.rs"),
    include_str!("../../../crates/domain/src/state/outage.rs"),
    include_str!("../../../crates/domain/src/state/protection.rs"),
];

/// Returns the string literals that directly follow `prefix`.
fn literals_after<'a>(source: &'a str, prefix: &str) -> Vec<&'a str> {
    source
        .split(prefix)
        .skip(1)
        .filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
        .collect()
}

#[test]
fn status_covers_every_cause_of_the_readiness_report() {
    for prefix in ["about_key(", "code:"] {
        let codes = literals_after(CAUSES, prefix);
        assert!(!codes.is_empty(), "no code follows `{prefix}`");

        for code in codes {
            let reasons = literals_after(COMPARISON, &format!("\n    \"{code}\":"));
            let [reason] = reasons[..] else {
                panic!("make status count or doubt `{code}`, and add its words to readiness.py");
            };

            let literal = format!("\"{reason}\"");
            assert!(
                STATUS.iter().any(|source| source.contains(&literal)),
                "status never says {literal}, which stands for `{code}`"
            );
        }
    }
}
