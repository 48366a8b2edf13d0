//! `/livez` and `/readyz` through the life of a node.

use kms_harness::calls::SETTLED;
use kms_harness::cluster::Endpoint;
use kms_harness::ports::PortBlock;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::fs;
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
