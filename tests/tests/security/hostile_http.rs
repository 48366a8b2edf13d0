//! A request that does not match its signature is rejected with a specific error. Hostile HTTP connections
//! are closed while other callers are served.

use kms_harness::names::NodeName;
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, long};
use std::time::Duration;

pub(crate) const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];
const GUARANTEE: &str = "hostile HTTP";

/// The slowest check waits for the server to close an idle connection.
const DONE_WITHIN: Duration = Duration::from_secs(300);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn bad_signatures_and_hostile_http_do_not_affect_other_callers() -> anyhow::Result<()> {
    let cluster = TestCluster::make("hostile_http", &REGIONS, 1, |_| ()).await?;
    // In the second region, an unfinished body outlasts the program's wait for any response.
    let config = cluster.node(&NodeName::new(REGIONS[1], 1)).config();
    std::fs::write(
        &config,
        std::fs::read_to_string(&config)? + "\n[limits]\nhttp_body_ms_max = 60000\n",
    )?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    let mut arguments = REGIONS.to_vec();
    if long() {
        arguments.push("--long");
    }
    let Some(checks) = run_python(&cluster, "raw_http.py", &arguments, DONE_WITHIN).await? else {
        skipped(GUARANTEE, "CONCORD_PYTHON is not set");
        return Ok(());
    };
    figure(GUARANTEE, &format!("{} checks passed", checks.lines().count()));
    cluster.passed();
    Ok(())
}
