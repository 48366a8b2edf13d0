//! Replication and primary moves work over high-latency links. The test reports how long they take.

use anyhow::Context;
use kms_harness::calls::{self, CALL, SETTLED, any_kms, create_key, describe, enabled, replicate};
use kms_harness::ledger::within;
use kms_harness::region_links::RegionLinks;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster, rounds};
use kms_harness::wait::until;
use kms_proto::kms::v1::{EnableKeyRotationRequest, GetKeyRotationStatusRequest, UpdatePrimaryRegionRequest};
use std::time::{Duration, Instant};

/// The one-way delay between any two regions.
const DELAY: Duration = Duration::from_millis(100);

/// Latency samples of one operation, reported as median and 99th percentile.
#[derive(Default)]
struct Times(Vec<Duration>);

impl Times {
    fn report(mut self, what: &str) {
        self.0.sort();
        let at = |share: f64| {
            let last = self.0.len().saturating_sub(1);
            self.0[(last as f64 * share).round() as usize]
        };
        let (median, p99) = (at(0.5), at(0.99));
        figure(
            "regions 100 ms apart",
            &format!("{what}: median {median:?}, p99 {p99:?} of {}", self.0.len()),
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn changes_and_primary_moves_complete_over_slow_links() -> anyhow::Result<()> {
    let cluster = TestCluster::start("far", &THREE_REGIONS, 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    let [first, second, third] = THREE_REGIONS;
    cluster.kmsctl(&["--context", first, "council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, first)?, true).await?;
    for region in [second, third] {
        until("ReplicateKey to succeed", SETTLED, || {
            replicate(&cluster, first, region, &key)
        })
        .await?;
        enabled(&cluster, region, &key).await?;
    }
    for region in THREE_REGIONS {
        links.of(region).for_each(|link| link.delay(DELAY));
    }
    let [mut moves, mut confirmed, mut after_move, mut arrived]: [Times; 4] = Default::default();
    let mut home = first;
    for round in 0..rounds(4, 200) {
        // A change to shared state is acknowledged once another region has it. The first change of each round
        // overlaps with the shipment of the preceding move.
        let days = 100 + 2 * i32::try_from(round)?;
        for (days, confirmed) in [(days, &mut after_move), (days + 1, &mut confirmed)] {
            let request = EnableKeyRotationRequest {
                key_id: key.clone(),
                rotation_period_in_days: Some(days),
            };
            // Open the connection first, so that connecting is not measured.
            let mut kms = any_kms(&cluster, home)?;
            describe(&mut kms, &key).await?;
            let began = Instant::now();
            calls::confirmed(&kms, request, |mut kms, request| async move {
                kms.enable_key_rotation(request).await
            })
            .await?;
            confirmed.0.push(began.elapsed());
            for region in THREE_REGIONS {
                until("the change to arrive", SETTLED, || async {
                    let request = GetKeyRotationStatusRequest { key_id: key.clone() };
                    let mut kms = any_kms(&cluster, region)?;
                    let status = kms.get_key_rotation_status(within(request, CALL)).await?;
                    let shown = status.into_inner().rotation_period_in_days;
                    anyhow::ensure!(shown == Some(days), "every {shown:?} days in {region}");
                    Ok(())
                })
                .await?;
            }
            arrived.0.push(began.elapsed());
        }

        let next = if home == first { second } else { first };
        let request = UpdatePrimaryRegionRequest {
            key_id: key.clone(),
            primary_region: next.to_owned(),
        };
        let began = Instant::now();
        calls::confirmed(
            &any_kms(&cluster, home)?,
            request,
            |mut kms, request| async move { kms.update_primary_region(request).await },
        )
        .await?;
        until("the other region to become primary", SETTLED, || async {
            let metadata = describe(&mut any_kms(&cluster, next)?, &key).await?;
            let set = metadata
                .multi_region_configuration
                .context("it is multi-Region")?;
            let primary = set.primary_key.context("it has a primary")?.region;
            anyhow::ensure!(
                primary == next && metadata.key_state == "Enabled",
                "{primary}, {}",
                metadata.key_state
            );
            Ok(())
        })
        .await?;
        moves.0.push(began.elapsed());
        home = next;
    }
    confirmed.report("a change is acknowledged");
    after_move.report("the same while its key is being shipped");
    arrived.report("a change reaches all regions");
    moves.report("a primary move completes");
    cluster.passed();
    Ok(())
}
