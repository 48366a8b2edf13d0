//! `scripts/local-cluster up --hsm`, which loads SoftHSM without the faulty module.

use kms_harness::programs::{command, run};
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_local_cluster::hsm::softhsm_module;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

/// Records its arguments and environment beside itself, and then runs the real program.
const RECORDER: &str = r#"#!/bin/sh
{ echo "$@"; env; } >> "$0.calls"
PATH=${PATH#*:} exec softhsm2-util "$@"
"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn demo_encrypts_while_one_hsm_is_stopped() -> anyhow::Result<()> {
    if softhsm_module().is_none() {
        skipped("HSMs", "local-cluster up --hsm needs the package softhsm2");
        return Ok(());
    }
    let cluster = TestCluster::make("local-hsm", &["us-east-1"], 3, |_| ()).await?;
    let recorder = cluster.folder().join("softhsm2-util");
    fs::write(&recorder, RECORDER)?;
    fs::set_permissions(&recorder, PermissionsExt::from_mode(0o700))?;
    let path = format!("{}:{}", cluster.folder().display(), std::env::var("PATH")?);
    let local_cluster = async |arguments: &[&str]| {
        let mut program = command(cluster.binaries().kmsd.with_file_name("local-cluster"));
        program.arg("--state").arg(cluster.folder()).args(arguments);
        program.env("PATH", &path);
        anyhow::Ok(
            run("local-cluster", &mut program, Duration::from_secs(300))
                .await?
                .output,
        )
    };
    let refused = local_cluster(&["stop-hsm", "hsm-a"])
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains("the cluster has no HSMs"), "{refused}");

    let output = local_cluster(&["up", "--hsm"]).await?;
    let (_, after_stop) = output.split_once("Stop hsm-a").unwrap();
    assert!(
        after_stop.contains(" encrypt ") && after_stop.contains("attack at dawn"),
        "{output}"
    );

    let calls = fs::read_to_string(recorder.with_extension("calls"))?;
    assert_eq!(calls.matches("--init-token").count(), 2);
    for file in ["hsm/password", "hsm/officer-pin"] {
        let pin = fs::read_to_string(cluster.folder().join(file))?;
        assert!(!calls.contains(&pin), "other processes can see {file}");
    }

    // A repeated `up` keeps the tokens, and starts an HSM that was left stopped.
    local_cluster(&["stop-hsm", "hsm-b"]).await?;
    local_cluster(&["up", "--hsm", "--no-demo"]).await?;
    let ciphertext = cluster.folder().join("demo-message.kms").display().to_string();
    assert_eq!(
        cluster.kmsctl(&["decrypt", "--in", &ciphertext])?,
        "attack at dawn"
    );
    cluster.passed();
    Ok(())
}
