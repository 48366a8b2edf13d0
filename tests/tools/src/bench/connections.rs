//! Measures one node whose AWS callers all connect at once over TLS: first 90 % of its limit, then twice the limit.

use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use anyhow::ensure;
use kms_harness::calls::{create_key, log_lines};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::connection_storm::Storm;
use kms_harness::http_callers::{Call, Target};
use kms_harness::memory::resident_kib;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const REGION: &str = "us-east-1";

/// The node's `limits.connections_max`.
const LIMIT: usize = 3_000;
const SMOKE_LIMIT: usize = 100;

/// A measurement lasts this many loads, because each of so many callers makes only a few calls in one.
const LOADS_PER_MEASUREMENT: u32 = 5;

/// The node's rate and memory with one number of callers.
struct Sample {
    per_second: f64,
    resident_mib: f64,
}

/// Starts a node and measures it.
///
/// # Errors
/// Fails if the node may not open enough files, or if a caller below the limit is never answered.
pub async fn measure(settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let limit = if settings.smoke { SMOKE_LIMIT } else { LIMIT };
    let cluster = TestCluster::make("bench", &[REGION], 1, |plan| plan.http_tls = true).await?;
    let node = NodeName::new(REGION, 1);
    append_config(&cluster, &node, &format!("[limits]\nconnections_max = {limit}"))?;
    cluster.bring_up().await?;
    let warnings = log_lines(&cluster, &node, "raise LimitNOFILE")?;
    ensure!(
        warnings.is_empty(),
        "the node cannot hold {limit} connections: {warnings:?}"
    );

    let key = create_key(&mut cluster.kms(&node)?, false).await?;
    let credentials = cluster.create_administrator(ACCOUNT).await?;
    let target = Target::new(
        cluster.port(&node, Endpoint::Http),
        &cluster.client_ca(),
        b"http/1.1",
    )?;
    let body = format!(r#"{{"KeyId":"{key}","NumberOfBytes":32}}"#);
    let call = Call::new(&target, REGION, &credentials, "GenerateDataKey", body);

    let callers = limit * 9 / 10;
    let began = Instant::now();
    let established = Storm::start(&target, &call, callers, Duration::ZERO)?;
    let at_once = established.all_answered().await?;
    let seconds = began.elapsed().as_secs_f64();

    let mut rounds = Vec::new();
    let mut further_resets = 0;
    let mut further_answered = Vec::new();
    for _ in 0..settings.repetitions {
        let below = sample(&cluster, &node, &[&established], settings).await?;
        let further = Storm::start(&target, &call, 2 * limit - callers, Duration::ZERO)?;
        let beyond = sample(&cluster, &node, &[&established, &further], settings).await?;
        rounds.push((below, beyond));

        let counts = further.counts();
        further_resets += counts.resets;
        further_answered.push(counts.answered_callers as f64);
        drop(further);
        sleep(settings.rest).await;
    }
    let counts = established.counts();
    drop(established);
    cluster.passed();

    let below = format!("{callers} callers");
    let beyond = format!("{} callers", 2 * limit);
    let compare = |name: &str, unit: &'static str, of: fn(&Sample) -> f64| {
        let values: Vec<f64> = rounds.iter().map(|(_, beyond)| of(beyond)).collect();
        let ratios: Vec<f64> = rounds
            .iter()
            .map(|(below, beyond)| of(beyond) / of(below))
            .collect();
        Figure::plain(format!("{beyond}: {name}"), median(&values), unit).by(&below, median(&ratios))
    };
    let count = |name: String, count: u64| Figure::plain(name, count as f64, "calls");
    let none = Threshold::AtMost(0.0);

    Ok(vec![
        count(
            format!("{below} at once, with a limit of {limit}: resets"),
            at_once.resets,
        )
        .must_be(none),
        Figure::plain(
            format!("{below} at once: time until all are answered"),
            seconds,
            "s",
        ),
        compare("GenerateDataKey", "1/s", |sample| sample.per_second).ratio_must_be(Threshold::AtLeast(0.8)),
        compare("resident memory", "MiB", |sample| sample.resident_mib).ratio_must_be(Threshold::AtMost(1.5)),
        count(
            format!("{beyond}: resets of the first {callers}"),
            counts.resets - at_once.resets,
        )
        .must_be(none),
        count(
            format!("{beyond}: error responses to the first {callers}"),
            counts.rejected,
        ),
        count(format!("{beyond}: resets of the others"), further_resets),
        Figure::plain(
            format!("{beyond}: others answered in a round"),
            median(&further_answered),
            "callers",
        ),
    ])
}

/// Measures from now on, so that the cost of new connections is included.
async fn sample(
    cluster: &Cluster,
    node: &NodeName,
    storms: &[&Storm],
    settings: &Settings,
) -> anyhow::Result<Sample> {
    let succeeded = || storms.iter().map(|storm| storm.counts().succeeded).sum::<u64>();
    let before = succeeded();
    let began = Instant::now();
    sleep(settings.load * LOADS_PER_MEASUREMENT).await;

    let calls = succeeded() - before;
    ensure!(calls > 0, "no call succeeded in {:?}", began.elapsed());
    Ok(Sample {
        per_second: calls as f64 / began.elapsed().as_secs_f64(),
        resident_mib: resident_kib(cluster, node)? as f64 / 1_024.0,
    })
}
