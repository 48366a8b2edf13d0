//! Valid and corrupted HTTP requests, generated from the service model, cause no 5xx response, panic, hang or
//! memory growth.

use crate::security::hostile_http::REGIONS;
use anyhow::Context;
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, long};
use std::time::Duration;

const GUARANTEE: &str = "HTTP fuzzing";

/// Fuzzing time in the short and the long form.
const SHORT: Duration = Duration::from_secs(20);
const LONG: Duration = Duration::from_secs(600);

/// Extra time for startup, for the operations that a slow machine has not reached, and for the last responses.
const LATER: Duration = Duration::from_secs(240);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn fuzzed_http_causes_no_5xx_hang_panic_or_memory_growth() -> anyhow::Result<()> {
    let cluster = TestCluster::start("http_fuzz", &REGIONS, 1).await?;
    cluster.create_aws_profiles().await?;
    let time = if long() { LONG } else { SHORT };
    let mut arguments: Vec<String> = REGIONS.map(str::to_owned).into();
    arguments.extend(["--seconds".to_owned(), time.as_secs().to_string()]);
    for node in cluster.nodes() {
        let pid = cluster.node(&node).running().context("a node has exited")?;
        arguments.extend(["--pid".to_owned(), pid.to_string()]);
    }
    let Some(printed) = run_python(&cluster, "fuzz_http.py", &arguments, time + LATER).await? else {
        skipped(GUARANTEE, "CONCORD_PYTHON is not set");
        return Ok(());
    };
    // Report each process's memory use and the final counts.
    for line in printed.lines().filter(|line| line.starts_with("process ")) {
        figure(GUARANTEE, line);
    }
    figure(GUARANTEE, printed.lines().last().unwrap_or_default());
    cluster.passed();
    Ok(())
}
