//! Checks that the tests produce every problem that `kmsctl status` can report.

use super::files::{read, rust_sources};

/// `kms-diagnosis` checks that the manual's list is complete.
#[test]
fn every_problem_in_the_manual_has_a_scenario() -> anyhow::Result<()> {
    let scenarios = rust_sources("tests/tests")? + &read("tests/interop/moving_in.py")?;

    let manual = read("docs/reference/problems.md")?;
    let codes: Vec<&str> = manual
        .lines()
        .filter_map(|line| line.strip_prefix("## `")?.strip_suffix('`'))
        .collect();
    assert!(codes.len() > 20, "{codes:?}");

    for code in codes {
        assert!(
            scenarios.contains(&format!("\"{code}\"")),
            "no test produces {code}"
        );
    }
    Ok(())
}
