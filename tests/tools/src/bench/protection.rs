//! Measures what a protected account costs. Both regions run on this machine, and share its processors.

mod changes;
mod sessions;

use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::runs::range;
use crate::bench::scale::{fill, wait_until_idle};
use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, status};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::memory::memory;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use std::sync::Arc;
use std::time::{Duration, Instant};

const CONVERTED_WITHIN: Duration = Duration::from_secs(3_600);

/// Converts `settings.keys` keys of the leader's region. The partner's own keys stay unprotected, and provide the baseline.
///
/// # Errors
/// Fails if the conversion or a request fails.
pub async fn measure(
    cluster: &Cluster,
    leader: &NodeName,
    settings: &Settings,
) -> anyhow::Result<Vec<Figure>> {
    cluster.bring_up().await?;
    cluster.kmsctl(&["council", "form"])?;
    let partner = cluster.leader(&cluster.regions()[1]).await?;
    let mut loads = Vec::new();
    for node in [leader, &partner] {
        let connections = Connections::open(cluster, &cluster.address(node, Endpoint::Client))?;
        loads.push((
            connections,
            Arc::new(Fixture::make(&mut cluster.kms(node)?).await?),
        ));
    }
    let keys = fill(cluster, leader, &loads[0].0, &loads[0].1, settings.keys).await?;
    let before = [memory(cluster, leader)?, memory(cluster, &partner)?];
    until("protection", SETTLED, || async {
        cluster.kmsctl(&["--context", &leader.region, "accounts", "protect", ACCOUNT])
    })
    .await?;
    let began = Instant::now();
    wait_for_copies(cluster, leader).await?;
    let mut figures = vec![Figure::plain(
        format!("conversion of {keys} keys"),
        began.elapsed().as_secs_f64(),
        "s",
    )];
    for ((role, node), before) in [("owner", leader), ("partner", &partner)].into_iter().zip(before) {
        if !settings.smoke {
            wait_until_idle(cluster, &node.region).await?;
        }
        let after = memory(cluster, node)?;
        for (when, bytes) in [
            ("before", before.resident_bytes),
            ("after", after.resident_bytes),
            ("at its peak", after.peak_bytes),
        ] {
            figures.push(Figure::plain(
                format!("memory of the {role} {when}"),
                (bytes >> 20) as f64,
                "MiB",
            ));
        }
    }

    figures.extend(Box::pin(changes::measure(cluster, [leader, &partner], settings)).await?);

    for (name, operation, pairs) in [
        ("Encrypt", Operation::Encrypt, 2 * settings.repetitions),
        ("CreateKey", Operation::CreateKey, settings.repetitions),
    ] {
        let (mut rates, mut ratios) = (Vec::new(), Vec::new());
        for pair in 0..pairs {
            let mut measured = [0.0; 2];
            for side in if pair % 2 == 0 { [0, 1] } else { [1, 0] } {
                let (connections, fixture) = &loads[side];
                measured[side] = connections
                    .closed(operation, fixture, CALLERS, settings.load)
                    .await?
                    .without_failures()?
                    .per_second();
                wait_for_copies(cluster, leader).await?;
            }
            rates.push(measured[0]);
            ratios.push(measured[0] / measured[1]);
        }
        let (least, most) = range(&ratios);
        let figure = Figure::plain(format!("{name}, protected"), median(&rates), "calls/s").by(
            &format!("unprotected ({least:.2} to {most:.2} in {pairs} pairs)"),
            median(&ratios),
        );
        figures.push(match operation {
            Operation::Encrypt => figure.ratio_must_be(Threshold::AtLeast(0.97)),
            _ => figure,
        });
    }

    figures.extend(Box::pin(sessions::measure(cluster, leader, &loads[0].1.key_id, settings)).await?);
    Ok(figures)
}

pub(super) async fn wait_for_copies(cluster: &Cluster, owner: &NodeName) -> anyhow::Result<()> {
    until("the copies", CONVERTED_WITHIN, || async {
        let gaps = status(cluster, owner)
            .await?
            .health
            .context("no health")?
            .unprotected_keys;
        if !gaps.is_empty() {
            // Frequent status calls would take processor time from the replication that is being timed.
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
        ensure!(gaps.is_empty(), "{gaps:?}");
        Ok(())
    })
    .await
}
