//! Measures what the leader's checks of its backup store cost callers and the S3 server.

use super::{QUIET_WINDOW, REGION, Region, SAMPLE_INTERVAL};
use crate::bench::operations::{CALLERS, Connections, Operation};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{fill, mib, peak_during, pids};
use crate::bench::usage::wait_until_quiet;
use anyhow::{Context, ensure};
use kms_harness::calls::create_key;
use kms_harness::cluster::Endpoint;
use kms_harness::continuous_backup::{wait_until_covered, wait_until_proved};
use kms_harness::load::LoadResult;
use kms_harness::memory::memory;
use kms_harness::replacement::lead;
use kms_harness::s3::S3Server;
use kms_harness::s3_proxy::{S3Proxy, Traffic};
use std::time::{Duration, Instant};

/// The default of `backup.rehearse_every_s`.
const HOUR_S: f64 = 3_600.0;

/// An idle region writes a segment in this time.
const IDLE_WINDOW: Duration = Duration::from_secs(305);

/// The segments that it has written half a day after its full backup.
const MIDDAY_SEGMENTS: usize = 144;

/// Runs both measurements. Without an S3 server it reports a skip.
///
/// # Errors
/// Fails if a request or a rehearsal fails.
pub async fn measure(settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let Some(server) = S3Server::start("bench of rehearsals").await? else {
        ensure!(
            settings.smoke,
            "this benchmark needs SeaweedFS: run scripts/install-test-tools"
        );
        return Ok(Vec::new());
    };
    let proxy = S3Proxy::start(&server).await?;
    let mut region = Region::start(3, &proxy.sections).await?;
    let keys = fill(
        &region.cluster,
        &region.leader,
        &region.connections,
        &region.fixture,
        settings.keys,
    )
    .await?;
    wait_until_covered(&region.cluster, REGION).await?;
    region.cluster.kmsctl(&["backup", "require", "on"])?;
    wait_until_quiet(&pids(&region.cluster, &region.cluster.nodes())?, QUIET_WINDOW).await?;

    let mut figures = vec![Figure::plain("keys in the region", keys as f64, "keys")];
    figures.extend(Box::pin(idle_day(&mut region, &proxy, settings)).await?);
    figures.extend(Box::pin(under_load(&mut region, settings)).await?);
    region.cluster.passed();
    Ok(figures)
}

/// Moves the leadership, because a new leader rehearses at once.
async fn start_rehearsal(region: &mut Region) -> anyhow::Result<Instant> {
    let began = Instant::now();
    let mut nodes = region
        .cluster
        .nodes()
        .into_iter()
        .cycle()
        .skip_while(|node| *node != region.leader);
    region.leader = nodes.nth(1).context("the region has no nodes")?;
    lead(&region.cluster, &region.leader).await?;
    region.connections = Connections::open(
        &region.cluster,
        &region.cluster.address(&region.leader, Endpoint::Client),
    )?;
    Ok(began)
}

/// Extrapolates a day from one full backup, and from one rehearsal and five idle minutes with the chain of midday.
async fn idle_day(region: &mut Region, proxy: &S3Proxy, settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    proxy.take_traffic();
    let began = Instant::now();
    let leader = region.cluster.address(&region.leader, Endpoint::Admin);
    region
        .cluster
        .kmsctl(&["--endpoint", &leader, "backup", "create", "--to-store"])?;
    wait_until_proved(&region.cluster, REGION, began).await?;
    let backup = proxy.take_traffic();
    for _ in 0..MIDDAY_SEGMENTS {
        create_key(&mut region.connections.client(0), false).await?;
    }

    proxy.take_traffic();
    let began = start_rehearsal(region).await?;
    let resident = || Ok(memory(&region.cluster, &region.leader)?.resident_bytes);
    let before = resident()?;
    let ((), peak) = peak_during(
        wait_until_proved(&region.cluster, REGION, began),
        SAMPLE_INTERVAL,
        resident,
    )
    .await?;
    let rehearsal = proxy.take_traffic();

    let window = if settings.smoke {
        settings.rest
    } else {
        IDLE_WINDOW
    };
    tokio::time::sleep(window).await;
    let idle = proxy.take_traffic();
    let daily = |part: fn(Traffic) -> u64| {
        part(backup) as f64
            + 24.0 * (part(rehearsal) as f64 + part(idle) as f64 * HOUR_S / window.as_secs_f64())
    };
    Ok(vec![
        Figure::plain("idle day: reads", daily(|traffic| traffic.reads), "requests"),
        Figure::plain(
            "idle day: listings",
            daily(|traffic| traffic.listings),
            "requests",
        ),
        Figure::plain("idle day: writes", daily(|traffic| traffic.writes), "requests"),
        Figure::plain("idle day: bodies", daily(|traffic| traffic.bytes) * mib(1), "MiB"),
        Figure::plain("memory of the leader", mib(before), "MiB"),
        Figure::plain("its peak during a rehearsal", mib(peak), "MiB"),
    ])
}

/// Alternates Encrypt during a whole rehearsal with Encrypt after it.
async fn under_load(region: &mut Region, settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let mut figures = Vec::new();
    let mut hourly = Vec::new();
    for round in 1..=settings.repetitions {
        let began = start_rehearsal(region).await?;
        let encrypt = async |duration| {
            region
                .connections
                .closed(Operation::Encrypt, &region.fixture, CALLERS, duration)
                .await?
                .without_failures()
        };
        let mut runs = Vec::new();
        loop {
            runs.push(encrypt(settings.load).await?);
            let checks = region
                .cluster
                .status(&region.leader)
                .await?
                .health
                .and_then(|health| health.backup_checks);
            if checks
                .and_then(|checks| checks.proof_age_s)
                .is_some_and(|age_s| age_s < began.elapsed().as_secs())
            {
                break;
            }
            ensure!(
                began.elapsed().as_secs_f64() < HOUR_S,
                "the rehearsal does not end"
            );
        }
        let took_s = began.elapsed().as_secs_f64();
        let during = LoadResult::sum(&runs)?;
        let ratio = during.per_second() / encrypt(3 * settings.load).await?.per_second();
        hourly.push(1.0 - (1.0 - ratio) * took_s / HOUR_S);
        figures.push(Figure::plain(
            format!("rehearsal {round}, under full load"),
            took_s,
            "s",
        ));
        figures
            .push(Figure::rate(format!("Encrypt during rehearsal {round}"), &during).by("after it", ratio));
    }
    figures.push(
        Figure::plain(
            "rate that Encrypt keeps over an hour",
            100.0 * median(&hourly),
            "%",
        )
        .must_be(Threshold::AtLeast(95.0)),
    );
    Ok(figures)
}
