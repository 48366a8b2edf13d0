//! Checks that the tests produce every problem that `kmsctl status` can report.

use super::files::{read, rust_sources};

/// `kms-diagnosis` checks that the manual's table is complete.
#[test]
fn every_problem_in_the_manual_has_a_scenario() -> anyhow::Result<()> {
    let scenarios = rust_sources("tests/tests")? + &read("tests/interop/moving_in.py")?;

    let manual = read("docs/operations/monitoring.md")?;
    let section = manual
        .split("\n## ")
        .find(|section| section.starts_with("Problems\n"));
    let rows = section
        .unwrap()
        .lines()
        .filter_map(|line| line.strip_prefix("| `"));
    let codes: Vec<&str> = rows.filter_map(|row| row.split('`').next()).collect();
    assert!(codes.len() > 20, "{codes:?}");

    for code in codes {
        assert!(
            scenarios.contains(&format!("\"{code}\"")),
            "no test produces {code}"
        );
    }
    Ok(())
}
