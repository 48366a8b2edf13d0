//! `kmsctl` chooses the identity that botocore does, or refuses and names the cause.

use kms_harness::interop::python;
use kms_harness::programs;
use kms_harness::scratch::Scratch;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::binaries;
use std::time::Duration;

const GUARANTEE: &str = "kmsctl and botocore choose the same identity";
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/interop/profile_choice.py");

#[tokio::test]
#[ignore = "long tier"]
async fn generated_profiles_give_botocores_identity_or_a_refusal() -> anyhow::Result<()> {
    let Some(python) = python() else {
        skipped(GUARANTEE, "CONCORD_PYTHON is not set");
        return Ok(());
    };
    let mut scratch = Scratch::new("profile-choice")?;

    let mut command = programs::command(python);
    command
        .args(["-B", SCRIPT])
        .arg(binaries()?.kmsctl)
        .arg("600")
        .current_dir(scratch.path());
    let done = programs::run(GUARANTEE, &mut command, Duration::from_secs(600)).await?;

    figure(GUARANTEE, done.output.trim());
    scratch.passed();
    Ok(())
}
