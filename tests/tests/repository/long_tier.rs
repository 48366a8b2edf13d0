//! The long tier lists its steps, and runs none unless it knows all that are named.

use super::files;
use std::process::{Command, Output};

fn long_tier(arguments: &[&str]) -> std::io::Result<Output> {
    Command::new(files::absolute("scripts/test"))
        .arg("--long")
        .args(arguments)
        .output()
}

#[test]
fn unknown_step_is_refused_before_any_listed_one_runs() -> anyhow::Result<()> {
    let listed = String::from_utf8(long_tier(&["--list"])?.stdout)?;
    let mut steps: Vec<&str> = listed.lines().collect();
    assert!(steps.contains(&"chaos-4"), "{listed}");

    steps.push("chaos-5");
    let refused = long_tier(&steps)?;

    assert_eq!(refused.status.code(), Some(2));
    assert!(refused.stdout.is_empty());
    assert!(String::from_utf8(refused.stderr)?.starts_with("'chaos-5' is not a step"));
    Ok(())
}
