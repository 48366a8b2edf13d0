//! Measures Encrypt while a region with many keys rotates its wrapping key and then its root key.

use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold};
use crate::bench::run::Settings;
use crate::bench::scale::{fill, wait_until_idle};
use anyhow::Context;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::load::LoadResult;
use kms_harness::names::NodeName;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::process::Command;
use tokio::time::sleep;

/// Runs Encrypt at full speed on the leader.
struct Load<'a> {
    connections: Connections,
    fixture: Arc<Fixture>,
    settings: &'a Settings,
}

impl Load<'_> {
    /// Adds one run to `all`.
    async fn run(&self, all: &mut Option<LoadResult>) -> anyhow::Result<()> {
        let run = self
            .connections
            .closed(Operation::Encrypt, &self.fixture, CALLERS, self.settings.load);
        let run = run.await?.without_failures()?;
        match all {
            Some(all) => all.add(&run)?,
            None => *all = Some(run),
        }
        Ok(())
    }

    /// The pause between runs, which keeps the audit trail of a long rotation small.
    async fn pause(&self) {
        sleep(self.settings.load).await;
    }

    /// The baseline cannot alternate with a rotation, so it has more runs to even out the machine's drift.
    async fn baseline(&self, all: &mut Option<LoadResult>) -> anyhow::Result<()> {
        for _ in 0..2 * self.settings.repetitions {
            self.run(all).await?;
            self.pause().await;
        }
        Ok(())
    }

    /// Adds runs to `all` for as long as a `kmsctl` command runs, and returns how long it took.
    async fn during(
        &self,
        cluster: &Cluster,
        arguments: &[&str],
        all: &mut Option<LoadResult>,
    ) -> anyhow::Result<Duration> {
        let mut command = Command::new(&cluster.binaries().kmsctl);
        command
            .arg("--config")
            .arg(cluster.kmsctl_config())
            .args(arguments);
        let child = command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let began = Instant::now();
        let finished = tokio::spawn(async move { (child.wait_with_output().await, began.elapsed()) });
        while !finished.is_finished() {
            self.run(all).await?;
            self.pause().await;
        }
        let (output, took) = finished.await?;
        let output = output?;
        anyhow::ensure!(
            output.status.success(),
            "kmsctl failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(took)
    }
}

/// Compares the throughput of Encrypt during both rotations with that before and after them.
///
/// # Errors
/// Fails if a rotation or a request fails.
pub async fn measure(
    cluster: &Cluster,
    leader: &NodeName,
    settings: &Settings,
) -> anyhow::Result<Vec<Figure>> {
    let load = Load {
        connections: Connections::open(cluster, &cluster.address(leader, Endpoint::Client))?,
        fixture: Arc::new(Fixture::make(&mut cluster.kms(leader)?).await?),
        settings,
    };
    let keys = fill(cluster, leader, &load.connections, &load.fixture, settings.keys).await?;
    if !settings.smoke {
        wait_until_idle(cluster, &leader.region).await?;
    }
    let (mut quiet, mut rotating) = (None, None);
    load.baseline(&mut quiet).await?;

    let context = ["--context", &leader.region];
    let rotate = [
        &context[..],
        &["region", "rotate-wrapping-key", "--end-sessions", "--yes"],
    ]
    .concat();
    let wrapping_key = load.during(cluster, &rotate, &mut rotating).await?;
    let file = cluster.folder().join("new-root.key").display().to_string();
    cluster.kmsctl(
        &[
            &context[..],
            &["seal", "rotate", "--yes", "--key-file-out", &file],
        ]
        .concat(),
    )?;
    let resume = [&context[..], &["seal", "rotate", "--resume", "--key-file", &file]].concat();
    let root_key = load.during(cluster, &resume, &mut rotating).await?;

    load.baseline(&mut quiet).await?;
    let (quiet, rotating) = quiet.zip(rotating).context("no request was sent")?;
    Ok(vec![
        Figure::plain(
            format!("wrapping key rotation, {keys} keys"),
            wrapping_key.as_secs_f64(),
            "s",
        ),
        Figure::plain("root key rotation, once confirmed", root_key.as_secs_f64(), "s"),
        Figure::rate("Encrypt before and after", &quiet),
        Figure::rate("Encrypt during the rotations", &rotating)
            .by("before and after", rotating.per_second() / quiet.per_second())
            .ratio_must_be(Threshold::AtLeast(0.9)),
    ])
}
