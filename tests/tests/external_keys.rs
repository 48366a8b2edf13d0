//! Keys in external key stores, against a proxy that misbehaves and against another Concord cluster.

mod altered_responses;
mod batches;
mod calls;
mod failures;
mod isolation;
mod lifecycle;
mod two_clusters;

use calls::Caller;
use kms_harness::cluster::Cluster;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::xks_proxy::{PATH, TestProxy};

const REGION: &str = "us-east-1";

/// One node with a connected key store and a key in it.
struct Fixture {
    cluster: TestCluster,
    node: NodeName,
    proxy: TestProxy,
    caller: Caller,
    store: String,
    key: String,
}

impl Fixture {
    async fn start(test: &str) -> anyhow::Result<Self> {
        let cluster = TestCluster::make(test, &[REGION], 1, |_| ()).await?;
        let proxy = TestProxy::start(cluster.folder(), "xks.test").await?;
        let node = NodeName::new(REGION, 1);
        configure(&cluster, &node, &proxy.configuration())?;
        cluster.bring_up().await?;
        let caller = Caller::new(&cluster, &node)?;
        let (store, key) = caller.connected_key(&proxy.uri(), PATH).await?;
        Ok(Self {
            cluster,
            node,
            proxy,
            caller,
            store,
            key,
        })
    }
}

/// Appends `text` to a node's configuration.
fn configure(cluster: &Cluster, node: &NodeName, text: &str) -> anyhow::Result<()> {
    let path = cluster.node(node).config();
    Ok(std::fs::write(&path, std::fs::read_to_string(&path)? + text)?)
}
