//! Callers that connect at once are all served, on every listener, although silent connections have filled it.

use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, create_key, encrypt};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::connection_storm::Storm;
use kms_harness::http_callers::{Call, Target};
use kms_harness::load::each_of;
use kms_harness::metrics::{metrics, value};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::{kmip, xks_listener};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const REGION: &str = "us-east-1";
const LIMIT: usize = 50;
/// 90 % of the limit.
const CALLERS: usize = 45;
/// A listener holds as many waiting connections as it has slots.
const SILENT: usize = 2 * LIMIT;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_that_connect_at_once_evict_only_silent_connections() -> anyhow::Result<()> {
    let cluster = TestCluster::make("connection_storm", &[REGION], 1, |plan| plan.http_tls = true).await?;
    let node = NodeName::new(REGION, 1);
    kmip::enable(&cluster, &node)?;
    xks_listener::add_listener(&cluster, &node, "")?;
    let limits = format!("[limits]\nconnections_max = {LIMIT}\nhandshakes_max = 4\nhandshake_ms_max = 60000");
    append_config(&cluster, &node, &limits)?;
    cluster.bring_up().await?;
    let credentials = cluster.create_administrator(ACCOUNT).await?;
    let ca = cluster.client_ca();

    // The listener for AWS clients also serves the console.
    let target = Target::new(cluster.port(&node, Endpoint::Http), &ca, b"http/1.1")?;
    let call = Call::new(&target, REGION, &credentials, "ListKeys", "{}");
    let aws = async {
        let storm = Storm::start(&target, &call, CALLERS, SETTLED)?;
        let counts = storm.all_answered().await?;
        ensure!(counts.resets == 0, "{counts:?}");
        anyhow::Ok(storm)
    };
    beside_silent_connections(&cluster, "http", target.port, aws).await?;

    let key = create_key(&mut cluster.kms(&node)?, false).await?;
    let grpc = each_of(CALLERS as u64, |_| {
        let kms = cluster.kms(&node);
        let key = key.clone();
        async move {
            let mut kms = kms?;
            encrypt(&mut kms, &key, b"storm").await?;
            anyhow::Ok(kms)
        }
    });
    beside_silent_connections(&cluster, "client", cluster.port(&node, Endpoint::Client), grpc).await?;

    let files = kmip::add_client(&cluster, "orders", "orders")?;
    let port = kmip::port(&cluster, &node);
    let devices = each_of(CALLERS as u64, |_| {
        let ca = ca.clone();
        let files = files.clone();
        async move {
            let mut client = kmip::Client::connect_to(port, &ca, &files).await?;
            client.locate(&[]).await?;
            anyhow::Ok(client)
        }
    });
    beside_silent_connections(&cluster, "kmip", port, devices).await?;

    // Like the console's pages, the XKS proxy's ping is not authenticated.
    let target = Target::new(xks_listener::port(&cluster, &node), &ca, b"http/1.1")?;
    let pings = each_of(CALLERS as u64, |_| {
        let target = target.clone();
        async move {
            let mut stream = target.connect().await?;
            stream
                .write_all(b"GET /ping HTTP/1.1\r\nHost: localhost\r\n\r\n")
                .await?;
            let mut status = [0; 12];
            stream.read_exact(&mut status).await?;
            ensure!(&status == b"HTTP/1.1 200", "{}", String::from_utf8_lossy(&status));
            anyhow::Ok(stream)
        }
    });
    beside_silent_connections(&cluster, "xks", target.port, pings).await?;

    cluster.passed();
    Ok(())
}

/// Fills a listener with silent connections, and then runs `callers`, whose result keeps their connections open.
async fn beside_silent_connections<T>(
    cluster: &Cluster,
    listener: &str,
    port: u16,
    callers: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<()> {
    let mut silent = Vec::new();
    for _ in 0..SILENT {
        silent.push(TcpStream::connect(("127.0.0.1", port)).await?);
    }
    let _connections = callers
        .await
        .with_context(|| format!("a caller of {listener} failed"))?;

    // Each caller has taken the place of one of the oldest silent connections.
    for stream in &mut silent[..CALLERS] {
        let read = tokio::time::timeout(SETTLED, stream.read_u8()).await?;
        ensure!(read.is_err(), "{listener}: {read:?}");
    }

    // A client of the test's preparation may still hold a connection, and cause one more eviction.
    let page = metrics(cluster, &cluster.nodes()[0])?;
    let refusals = |reason: &str| {
        let series = format!("kms_connections_refused_total{{listener=\"{listener}\",reason=\"{reason}\"}}");
        value(&page, &series).unwrap_or(0.0) as usize
    };
    let evicted = refusals("limit");
    ensure!(
        (CALLERS..LIMIT).contains(&evicted),
        "{listener} evicted {evicted} connections"
    );
    for reason in ["handshake", "identity", "silent"] {
        ensure!(refusals(reason) == 0, "{listener} refused a connection: {reason}");
    }
    Ok(())
}
