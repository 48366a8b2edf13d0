//! `/livez` and `/readyz` through the life of a node.

use kms_harness::calls::{CALL, SETTLED};
use kms_harness::cluster::Endpoint;
use kms_harness::faulty_region::FaultyRegion;
use kms_harness::health::Probe;
use kms_harness::ledger::wait_until_working;
use kms_harness::namespace::isolated;
use kms_harness::packet_filter;
use kms_harness::pattern::Pattern;
use kms_harness::ports::PortBlock;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::{until, until_true};
use std::fs;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const REGION: &str = "us-east-1";

async fn wait_for_status(address: &str, path: &str, status: u16) -> anyhow::Result<()> {
    until(&format!("{path} to return {status}"), SETTLED, || async {
        let mut stream = TcpStream::connect(address).await?;
        let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        anyhow::ensure!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_is_always_live_but_ready_only_while_it_serves() -> anyhow::Result<()> {
    let cluster = TestCluster::make("probes", &[REGION], 3, |_| ()).await?;
    let (nodes, ports) = (cluster.nodes(), PortBlock::take()?);
    let (probes, config) = (
        format!("127.0.0.1:{}", ports.base()),
        cluster.node(&nodes[0]).config(),
    );
    fs::write(
        &config,
        fs::read_to_string(&config)? + &format!("\n[probes]\nlisten = \"{probes}\"\n"),
    )?;
    let expect = async |ready| {
        wait_for_status(&probes, "/readyz", ready).await?;
        wait_for_status(&probes, "/readyz/keys", ready).await?;
        wait_for_status(&probes, "/livez", 200).await
    };

    cluster.start_all()?;
    expect(503).await?;
    cluster.form_region(REGION).await?;
    expect(200).await?;
    wait_for_status(&probes, "/metrics", 404).await?;
    wait_for_status(&probes, "/readyz?wait_for_peers=3600", 200).await?;
    wait_for_status(&probes, "/readyz?wait_for_peers=2m", 400).await?;

    // Idle connections cannot lock out the kubelet or Prometheus.
    let metrics = format!("127.0.0.1:{}", cluster.port(&nodes[0], Endpoint::Metrics));
    for (address, path) in [(&probes, "/livez"), (&metrics, "/metrics")] {
        let mut idle = Vec::new();
        for _ in 0..300 {
            idle.push(TcpStream::connect(address).await?);
        }
        wait_for_status(address, path, 200).await?;
    }

    cluster.kill_all(&nodes[1..])?;
    expect(503).await?;
    cluster.passed();
    Ok(())
}

/// A pod starts with a new address, which a peer's DNS does not know yet. Dropped packets stand for the old address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn first_readiness_waits_until_running_peers_reach_the_node() -> anyhow::Result<()> {
    const HOUR: u32 = 3600;

    isolated(async || {
        let region = FaultyRegion::start("new-address", 3).await?;
        let cluster = &region.cluster;
        let nodes = region.prepare(None).await?.nodes;
        let (leader, follower, restarted) = (&nodes[0], &nodes[1], &nodes[2]);
        let probe = Probe::of(cluster, restarted);
        let wait_until_ready = async |what: &str, seconds: u32| {
            let is_ready = || async move { probe.is_ready_for_peers(seconds, CALL).await == Some(true) };
            until_true(what, SETTLED, is_ready).await
        };
        let hide_from_follower = || packet_filter::apply(cluster, &nodes, &Pattern::parse(3, "bc")?);

        // The node serves through the leader, but it could not form a quorum with the follower.
        cluster.kill(restarted)?;
        hide_from_follower()?;
        packet_filter::start_node(cluster, restarted)?;
        wait_until_ready("the limit of the wait to end it", 8).await?;
        assert_eq!(probe.is_ready(CALL).await, Some(true));
        assert_eq!(probe.serves_keys(CALL).await, Some(true));
        assert_eq!(probe.is_ready_for_peers(HOUR, CALL).await, Some(false));
        assert!(fs::read_to_string(cluster.node(restarted).log())?.contains("cannot reach this node yet"));

        region.heal().await?;
        wait_until_ready("the follower to reach the node", HOUR).await?;

        // Once the node was ready, a broken link does not make it wait again.
        hide_from_follower()?;
        for _ in 0..16 {
            tokio::time::sleep(Duration::from_millis(250)).await;
            wait_until_ready("the node to stay ready", HOUR).await?;
        }
        region.heal().await?;

        // The next pod can now be drained.
        cluster.kill(leader)?;
        wait_until_working(cluster, &nodes[1..], &region.key_id).await?;
        wait_until_ready(&format!("the node to be ready with {follower} alone"), HOUR).await?;

        // A starting node does not wait for a peer that is down.
        cluster.kill(restarted)?;
        packet_filter::start_node(cluster, restarted)?;
        wait_until_ready("the node to start without one peer", HOUR).await?;

        region.passed()
    })
    .await
}
