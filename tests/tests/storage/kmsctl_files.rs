//! The files that kmsctl writes reach the place that the caller named, and survive a power cut.

use anyhow::Context;
use kms_harness::block_device::{BlockDevice, available};
use kms_harness::calls::kmsctl_json;
use kms_harness::programs;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use std::time::Duration;

const REGION: &str = "us-east-1";

/// Starts a node with the key `alias/k`.
async fn start(test: &str) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::start(test, &[REGION], 1).await?;
    let key = kmsctl_json(&cluster, REGION, &["keys", "create"])?;
    let id = key["KeyMetadata"]["KeyId"].as_str().context("no key id")?;
    cluster.kmsctl(&["aliases", "create", "alias/k", id])?;
    Ok(cluster)
}

/// Runs a script in the cluster's folder, and fails at the first command that fails.
async fn shell(cluster: &TestCluster, script: &str) -> anyhow::Result<()> {
    let mut command = programs::command("bash");
    command
        .args(["-euxo", "pipefail", "-c"])
        .arg(format!("kmsctl() {{ \"$KMSCTL\" \"$@\"; }}\n{script}"))
        .current_dir(cluster.folder())
        .env("KMSCTL", &cluster.binaries().kmsctl)
        .env("KMSCTL_CONFIG", cluster.kmsctl_config());
    programs::run("the script", &mut command, Duration::from_secs(120))
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ciphertexts_survive_a_power_cut() -> anyhow::Result<()> {
    if !available() {
        skipped("power cuts after kmsctl", "they need root and loop devices");
        return Ok(());
    }
    let cluster = start("kmsctl-power-cut").await?;
    let mut device = BlockDevice::with_size(
        16,
        cluster.folder().join("disk.ext4"),
        cluster.folder().join("disk"),
    )?;
    for (option, file) in [("--out", "disk/named"), (">", "disk/redirected")] {
        shell(
            &cluster,
            &format!("echo text > p; kmsctl encrypt alias/k --in p {option} {file}"),
        )
        .await?;
        let copy = device.freeze_copy()?;
        device.power_up(&copy)?;
        shell(&cluster, &format!("kmsctl decrypt --in {file} --out q; cmp p q")).await?;
    }
    drop(device);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outputs_that_would_lose_a_key_are_refused() -> anyhow::Result<()> {
    let cluster = start("kmsctl-same-file").await?;
    let script = r#"
        refused() {
            if kmsctl "${@:2}" 2> error; then exit 1; fi
            grep -q "$1" error
        }
        ln -s k link
        for other in k ./k "$PWD/k" link; do
            refused "its own file" data-key alias/k --ciphertext-out k --plaintext-out "$other"
            test ! -e k
        done
        refused "its own file" data-key alias/k --plaintext-out k > k
        echo earlier > k
        refused "cannot write" data-key alias/k --ciphertext-out k --plaintext-out missing/k
        grep -qx earlier k"#;
    shell(&cluster, script).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn links_pipes_and_descriptors_work_as_in_a_shell() -> anyhow::Result<()> {
    let cluster = start("kmsctl-links").await?;
    let script = r#"
        mkdir ram
        ln -s ram/key link
        kmsctl data-key alias/k --ciphertext-out k --plaintext-out link
        test -L link
        test "$(stat -c %a ram/key)" = 600
        kmsctl decrypt --in k --out /dev/stdout | cmp - ram/key
        { echo before; kmsctl decrypt --in k --out /dev/fd/1; echo after; } > all
        kmsctl decrypt --in k --out /dev/fd/3 3>> all
        { echo before; cat ram/key; echo after; cat ram/key; } | cmp - all

        ln -s "$KMSCTL_CONFIG" linked.toml
        kmsctl --config linked.toml context use us-east-1
        test -L linked.toml

        if [ "$(id -u)" = 0 ]; then
            mkdir -m 1777 shared
            ln -s ../elsewhere shared/link
            chown -h 65534 shared/link
            if kmsctl decrypt --in k --out shared/link 2> error; then exit 1; fi
            grep -q "another user's symbolic link" error
            test ! -e elsewhere
        fi"#;
    shell(&cluster, script).await?;
    cluster.passed();
    Ok(())
}
