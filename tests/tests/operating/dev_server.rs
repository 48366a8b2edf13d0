//! `kmsd dev` and the local cluster's demo: the ways to try Concord KMS on one machine.

mod demo;
mod emulator;
mod fixtures;
mod kmip;
mod options;
mod pytest;

use anyhow::Context;
use aws_sdk_kms::primitives::Blob;
use kms_harness::dev_server::Dev;
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::path::Path;
use std::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn dev_serves_aws_clients_and_cleans_up_on_exit() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut dev = Dev::start(&ports, &[])?;
    let kms = dev.client()?;
    let created = kms.create_key().send().await?;
    let key = created.key_metadata().context("metadata")?.key_id();
    let encrypted = kms
        .encrypt()
        .key_id(key)
        .plaintext(Blob::new("a test"))
        .send()
        .await?;
    let encrypted = encrypted.ciphertext_blob().context("a ciphertext")?.clone();
    let decrypted = kms.decrypt().ciphertext_blob(encrypted).send().await?;
    assert_eq!(decrypted.plaintext().map(AsRef::as_ref), Some(&b"a test"[..]));
    let folder = format!("/dev/shm/concord-kms-dev-{}", dev.child.id());
    dev.signal(Signal::SIGTERM)?;
    dev.wait_for_exit().await?;
    assert!(!Path::new(&folder).exists(), "{folder} is left");

    // A killed server leaves its folder behind, and the next server removes it.
    let mut killed = Dev::start(&ports, &[])?;
    let left = format!("/dev/shm/concord-kms-dev-{}", killed.child.id());
    killed.signal(Signal::SIGKILL)?;
    killed.wait_for_exit().await?;
    let was_in_memory = Path::new(&left).exists();
    let mut dev = Dev::start(&ports, &[])?;
    assert!(!Path::new(&left).exists(), "{left} is left");
    assert!(
        was_in_memory || !Path::new("/dev/shm").exists(),
        "{left} was not there"
    );

    // A second server on the same ports reports why it cannot start.
    let second = Command::new(binaries()?.kmsd)
        .args(["dev", "--port-base", &ports.base().to_string()])
        .output()?;
    let reason = String::from_utf8_lossy(&second.stderr);
    assert!(!second.status.success() && reason.contains("in use"), "{reason}");
    dev.signal(Signal::SIGTERM)?;
    dev.wait_for_exit().await
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_in_a_folder_survive_a_kill() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev")?;
    let folder = scratch.path().join("keys");
    let arguments = [
        "--folder",
        folder.to_str().context("a path")?,
        "--regions",
        "us-east-1,eu-west-1",
    ];
    let mut dev = Dev::start(&ports, &arguments)?;
    let created = dev.client()?.create_key().multi_region(true).send().await?;
    let key = created.key_metadata().context("metadata")?.key_id().to_owned();
    let replicated = dev
        .client()?
        .replicate_key()
        .key_id(&key)
        .replica_region("eu-west-1");
    replicated.send().await?;
    dev.signal(Signal::SIGKILL)?;
    dev.wait_for_exit().await?;
    // A missing certificate is treated like an expired one: all certificates are reissued.
    std::fs::remove_file(folder.join("callers/administrator.pem"))?;
    // In a restarted container, the recorded ids can belong to any thread or process.
    let thread = tokio::spawn(async { nix::unistd::gettid() }).await?;
    for (region, id) in [("us-east-1", thread), ("eu-west-1", Pid::this())] {
        std::fs::write(folder.join(region).join("node-1/kmsd.pid"), id.to_string())?;
    }
    let mut dev = Dev::start(&ports, &arguments)?;
    let known = dev.client()?.describe_key().key_id(&key).send().await?;
    assert_eq!(known.key_metadata().map(|m| m.key_id()), Some(key.as_str()));
    dev.signal(Signal::SIGINT)?;
    dev.wait_for_exit().await?;
    scratch.passed();
    Ok(())
}

/// A restarted container gives the server the process id that it had before.
#[tokio::test(flavor = "multi_thread")]
async fn temporary_folder_with_the_same_process_id_is_not_reused() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev-same-id")?;
    let mut shell = Command::new("sh");
    shell
        .args([
            "-c",
            r#"mkdir -p "$TMPDIR/concord-kms-dev-$$/old" && exec "$0" "$@""#,
        ])
        .arg(binaries()?.kmsd)
        .env("TMPDIR", scratch.path());
    let mut dev = Dev::start_by(&mut shell, &ports, &[])?;
    let old = format!("concord-kms-dev-{}/old", dev.child.id());
    assert!(!scratch.path().join(&old).exists(), "{old} is left");
    dev.signal(Signal::SIGTERM)?;
    dev.wait_for_exit().await?;
    scratch.passed();
    Ok(())
}
