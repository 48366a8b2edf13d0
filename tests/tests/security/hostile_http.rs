//! A request that does not match its signature is rejected with a specific error. Hostile HTTP connections
//! are closed while other callers are served.

use kms_tests::cluster::Cluster;
use kms_tests::interop::python;
use kms_tests::names::NodeName;
use kms_tests::programs;
use kms_tests::summary::{figure, skipped};
use kms_tests::test_cluster::{TestCluster, long};
use std::ffi::OsStr;
use std::path::Path;
use std::time::Duration;

pub(crate) const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];
const GUARANTEE: &str = "hostile HTTP";

/// The slowest check waits for the server to close an idle connection.
const DONE_WITHIN: Duration = Duration::from_secs(300);

#[tokio::test(flavor = "multi_thread")]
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
    let Some(checks) = run(&cluster, "raw_http.py", &arguments, DONE_WITHIN).await? else {
        skipped(GUARANTEE, "CONCORD_PYTHON is not set");
        return Ok(());
    };
    figure(GUARANTEE, &format!("{} checks passed", checks.lines().count()));
    cluster.passed();
    Ok(())
}

/// Runs a Python program in `tests/interop` with the cluster's profiles, and returns its standard output.
/// Returns `None` if no Python is configured.
pub(crate) async fn run(
    cluster: &Cluster,
    program: &str,
    arguments: &[impl AsRef<OsStr>],
    within: Duration,
) -> anyhow::Result<Option<String>> {
    let Some(python) = python() else {
        return Ok(None);
    };
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("interop")
        .join(program);
    let mut command = programs::command(python);
    // Do not write bytecode files into the source tree.
    command.arg("-B").arg(path).args(arguments);
    programs::with_profiles(&mut command, cluster);
    let done = programs::run(program, &mut command, within).await?;
    anyhow::ensure!(done.errors.is_empty(), "{program} warns: {}", done.errors);
    Ok(Some(done.output))
}
