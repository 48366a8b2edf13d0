//! Development builds leave out jitter entropy, and the shipped builds must keep it.

use super::files;
use kms_harness::test_cluster::binaries;
use std::process::Command;

const CHECK: &str = "packaging/check-entropy";

/// These builds take too long for CI. Each runs the check on its own programs instead.
#[test]
fn shipped_builds_enable_jitter_entropy_and_check_it() -> anyhow::Result<()> {
    for path in ["packaging/build", "Dockerfile"] {
        let recipe = files::read(path)?;
        assert!(recipe.contains("AWS_LC_SYS_NO_JITTER_ENTROPY=0 "), "{path}");
        assert!(recipe.contains(&format!("{CHECK} ")), "{path}");
    }

    assert!(files::read(".dockerignore")?.contains(&format!("\n!{CHECK}\n")));
    Ok(())
}

#[test]
fn check_passes_only_programs_built_with_jitter_entropy() -> anyhow::Result<()> {
    let has_jitter_entropy = aws_lc_rs::try_fips_cpu_jitter_entropy().is_ok();
    let programs = binaries()?;

    for program in [programs.kmsd, programs.kmsctl] {
        let output = Command::new(files::absolute(CHECK)).arg(program).output()?;
        assert_eq!(output.status.success(), has_jitter_entropy, "{output:?}");
    }
    Ok(())
}
