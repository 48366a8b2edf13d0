//! Behaviour and limits of the KMS operations.

mod batches;
mod forwarding;
mod grpc;
mod importing;
mod interoperability;
mod key_types;
mod limits;
mod metrics;
mod pages;
mod quotas;

use kms_harness::calls::{any_kms, log_lines};
use kms_harness::client::Kms;
use kms_harness::test_cluster::TestCluster;

const REGION: &str = "us-east-1";
const OTHER_REGION: &str = "eu-west-1";

/// Runs `check` against a new cluster of one node.
async fn on_one_node(check: impl AsyncFnOnce(&mut Kms) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let cluster = TestCluster::start("api", &[REGION], 1).await?;
    check(&mut any_kms(&cluster, REGION)?).await?;
    pass_unless_panicked(cluster)
}

/// Ends a test, which fails if a node has logged a panic.
fn pass_unless_panicked(cluster: TestCluster) -> anyhow::Result<()> {
    for node in &cluster.nodes() {
        let panics = log_lines(&cluster, node, "panicked")?;
        assert!(panics.is_empty(), "{panics:?}");
    }
    cluster.passed();
    Ok(())
}
