//! The systemd unit, readiness notifications, and the effect of signals on a node.

use kms_harness::calls::SETTLED;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{TestCluster, binaries};
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use std::time::Duration;
use tokio::net::UnixDatagram;

const REGION: &str = "us-east-1";

/// Receives notifications until one starts with `wanted`.
async fn receive(socket: &UnixDatagram, wanted: &str) -> anyhow::Result<()> {
    let mut buffer = [0; 1_024];
    loop {
        let received = tokio::time::timeout(SETTLED, socket.recv(&mut buffer)).await;
        let length = received.map_err(|_| anyhow::anyhow!("no notification {wanted}"))??;
        if buffer[..length].starts_with(wanted.as_bytes()) {
            return Ok(());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_notifies_systemd_of_start_readiness_and_stop() -> anyhow::Result<()> {
    let mut cluster = TestCluster::make("notify", &[REGION], 1, |_| ()).await?;
    let node = cluster.nodes().remove(0);
    let path = cluster.folder().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    cluster.set_environment(
        &node,
        vec![("NOTIFY_SOCKET".to_owned(), path.display().to_string())],
    );
    cluster.start(&node)?;
    // A node must count as started before its region is bootstrapped.
    receive(&socket, "READY=1").await?;
    receive(&socket, "STATUS=not serving: ").await?;
    cluster.form_region(REGION).await?;
    receive(&socket, "STATUS=serving").await?;
    cluster.stop(&node)?;
    receive(&socket, "STOPPING=1").await?;
    cluster.passed();
    Ok(())
}

/// The configuration is a named pipe, which holds the node at the beginning of its startup.
#[tokio::test(flavor = "multi_thread")]
async fn sighup_during_startup_does_not_end_the_node() -> anyhow::Result<()> {
    let cluster = TestCluster::make("hangup", &[REGION], 1, |_| ()).await?;
    let node = cluster.nodes().remove(0);
    let files = cluster.node(&node);
    let config = fs::read(files.config())?;
    fs::remove_file(files.config())?;
    nix::unistd::mkfifo(&files.config(), Mode::S_IRWXU)?;
    cluster.start(&node)?;
    let mut pipe = until("the node to open its configuration", SETTLED, || async {
        let mut options = fs::File::options();
        Ok(options
            .write(true)
            .custom_flags(nix::libc::O_NONBLOCK)
            .open(files.config())?)
    })
    .await?;
    files.signal(Signal::SIGHUP)?;
    pipe.write_all(&config)?;
    drop(pipe);
    cluster.form_region(REGION).await?;
    cluster.region_ready(REGION).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn kmsctl_waits_for_a_paused_node_until_its_timeout() -> anyhow::Result<()> {
    let cluster = TestCluster::start("paused", &[REGION], 1).await?;
    let files = cluster.node(&cluster.nodes()[0]);
    files.signal(Signal::SIGSTOP)?;
    let impatient = cluster.kmsctl(&["keys", "create", "--timeout", "1s"]);
    let patient = std::thread::scope(|scope| {
        let call = scope.spawn(|| cluster.kmsctl(&["keys", "create", "--timeout", "60s"]));
        // The pause is the fault, and outlasts the first attempt to connect.
        std::thread::sleep(Duration::from_secs(4));
        files.signal(Signal::SIGCONT)?;
        call.join().unwrap()
    });
    let error = impatient.unwrap_err().to_string();
    assert!(error.contains("no connection in time"), "{error}");
    assert!(patient?.contains("arn:aws:kms:"));
    cluster.passed();
    Ok(())
}

#[test]
fn systemd_accepts_the_unit_and_rates_it_as_sandboxed() -> anyhow::Result<()> {
    if Command::new("systemd-analyze").arg("--version").output().is_err() {
        skipped("the systemd unit", "there is no systemd-analyze");
        return Ok(());
    }
    let mut scratch = Scratch::new("unit")?;
    let unit = scratch.path().join("kmsd.service");
    let kmsd = binaries()?.kmsd.display().to_string();
    fs::write(
        &unit,
        include_str!("../../../packaging/kmsd.service").replace("/usr/bin/kmsd", &kmsd),
    )?;
    // The threshold is an exposure of 2.5 out of 10. A unit without a sandbox has about 9.
    for check in [
        &["verify", "--man=no"][..],
        &["security", "--offline=yes", "--threshold=25"],
    ] {
        let output = Command::new("systemd-analyze").args(check).arg(&unit).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && !errors.contains("kmsd.service"),
            "{output:?}"
        );
    }
    scratch.passed();
    Ok(())
}

/// The packages depend on nothing that provides other programs, such as `/bin/kill`.
#[test]
fn unit_runs_only_kmsd_and_the_shell() -> anyhow::Result<()> {
    let unit = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/kmsd.service"))?;
    for line in unit.lines().filter(|line| line.starts_with("Exec")) {
        let program = line.split(['=', ' ']).nth(1);
        assert!(matches!(program, Some("/usr/bin/kmsd" | "/bin/sh")), "{line}");
    }
    Ok(())
}
