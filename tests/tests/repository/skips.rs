//! Tests `scripts/check-skips`, which fails a CI run if a test was skipped unexpectedly.

use kms_harness::scratch::Scratch;
use std::path::Path;
use std::process::Command;

#[test]
fn only_listed_skips_pass() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("skips")?;
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let check = |summary: &str| -> anyhow::Result<(bool, String)> {
        let file = scratch.path().join("summary");
        std::fs::write(&file, summary)?;
        let mut command = Command::new(tests.join("../scripts/check-skips"));
        let output = command.arg(file).arg(tests.join("allowed-skips.txt")).output()?;
        Ok((output.status.success(), String::from_utf8(output.stdout)?))
    };
    let listed = "failover: 1.2 s\n!!! SKIPPED: AWS clients, examples in go: it is not installed\n";
    assert_eq!(check("")?, (true, String::new()));
    assert_eq!(check(listed)?, (true, String::new()));
    for unlisted in [
        "Terraform: it is not installed",
        "import: AWS clients, examples in go: no Go",
    ] {
        let (passed, output) = check(&format!("{listed}!!! SKIPPED: {unlisted}\n"))?;
        assert!(!passed && output.trim_end().ends_with(unlisted), "{output}");
        assert_eq!(output.lines().count(), 1, "{output}");
    }
    scratch.passed();
    Ok(())
}

/// Runs itself again, because the test runner's capture of output can be seen only from outside.
#[test]
fn skip_is_visible_although_the_test_passes() -> anyhow::Result<()> {
    const INNER: &str = "CONCORD_INNER_TEST";
    if std::env::var_os(INNER).is_some() {
        kms_harness::summary::skipped("example", "no tool");
        return Ok(());
    }
    let output = Command::new(std::env::current_exe()?)
        .arg("skip_is_visible_although_the_test_passes")
        .env(INNER, "yes")
        .env_remove("CONCORD_SUMMARY")
        .env_remove("RUST_TEST_NOCAPTURE")
        .output()?;
    assert!(output.status.success());
    assert_eq!(
        String::from_utf8(output.stderr)?,
        "!!! SKIPPED: example: no tool\n"
    );
    Ok(())
}
