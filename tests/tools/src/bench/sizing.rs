//! The figures by which operators size a region: calls for each second of processor time, and latency. A
//! proxy in front of each node's Raft listener gives the round trip between nodes a delay of 1 ms.

use crate::bench::http::run::encrypt_body;
use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::Figure;
use crate::bench::run::Settings;
use crate::bench::scale::{follower_of, processor_seconds};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::fault_proxy::FaultProxy;
use kms_harness::http_callers::{Call, Callers, Signing, Target};
use kms_harness::load::LoadResult;
use kms_harness::names::NodeName;
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::TestCluster;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const REGION: &str = "us-east-1";

/// The delay in each direction.
const DELAY: Duration = Duration::from_micros(500);

const ROUND_TRIPS: u32 = 200;

/// Starts a region with delayed links, and measures it.
///
/// # Errors
/// Fails if the region does not start or a call fails.
pub async fn measure(settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let cluster = TestCluster::make("bench", &[REGION], 3, |plan| plan.http_tls = true).await?;
    let mut links = BTreeMap::new();
    for node in cluster.nodes() {
        links.insert(node.id, delayed_link(cluster.port(&node, Endpoint::Raft)).await?);
    }
    cluster.start_all()?;
    cluster
        .form_region_at(REGION, |node| links[&node.id].address().port())
        .await?;
    cluster.region_ready(REGION).await?;
    let leader = wait_for_leader(&cluster, REGION).await?;
    let sizing = Sizing {
        fixture: Arc::new(Fixture::make(&mut cluster.kms(&leader)?).await?),
        cluster: &cluster,
        duration: settings.load * u32::try_from(settings.repetitions)?,
    };
    let mut figures = vec![Figure::plain(
        "round trip between nodes",
        round_trip_ms().await?,
        "ms",
    )];
    figures.extend(sizing.latencies(&leader).await?);
    figures.extend(sizing.rates(&leader).await?);
    cluster.passed();
    Ok(figures)
}

struct Sizing<'a> {
    cluster: &'a Cluster,
    fixture: Arc<Fixture>,
    duration: Duration,
}

impl Sizing<'_> {
    async fn latencies(&self, leader: &NodeName) -> anyhow::Result<Vec<Figure>> {
        let follower = follower_of(self.cluster, leader)?;
        let mut figures = Vec::new();
        for operation in [Operation::Encrypt, Operation::CreateKey] {
            for (role, node) in [("leader", leader), ("follower", &follower)] {
                let result = self.grpc(node, operation, 1).await?;
                let name = format!("{operation}, one caller, {role}");
                figures.extend([
                    Figure::plain(format!("{name}: median"), result.median_us() / 1_000.0, "ms"),
                    Figure::plain(format!("{name}: 99th percentile"), result.p99_ms(), "ms"),
                ]);
            }
        }
        Ok(figures)
    }

    async fn rates(&self, leader: &NodeName) -> anyhow::Result<Vec<Figure>> {
        let port = self.cluster.port(leader, Endpoint::Http);
        let target = Target::new(port, &self.cluster.client_ca(), b"http/1.1")?;
        let credentials = self.cluster.create_administrator_at_home(ACCOUNT).await?;
        let body = encrypt_body(&self.fixture.key_id);
        let call = Call::new(&target, REGION, &credentials, "Encrypt", body);
        let callers = Callers::new(&target, CALLERS);
        // The handshakes are not measured.
        callers
            .closed(&call, Signing::EachCall, self.duration / 8)
            .await?;
        let https = callers.closed(&call, Signing::EachCall, self.duration);
        let mut figures = vec![self.per_processor("Encrypt 1 KiB over HTTPS", https).await?];
        // CreateKey is last, because its background work continues after the load.
        for operation in [
            Operation::Encrypt,
            Operation::SignP256,
            Operation::SignRsa2048,
            Operation::CreateKey,
        ] {
            let load = self.grpc(leader, operation, CALLERS);
            figures.push(
                self.per_processor(&format!("{operation} over gRPC"), load)
                    .await?,
            );
        }
        Ok(figures)
    }

    /// Divides the calls of a load by the processor time that all nodes use meanwhile.
    async fn per_processor(
        &self,
        name: &str,
        load: impl Future<Output = anyhow::Result<LoadResult>>,
    ) -> anyhow::Result<Figure> {
        let used = || processor_seconds(self.cluster, &self.cluster.nodes());
        let before = used()?;
        let calls = load.await?.without_failures()?.succeeded;
        let rate = calls as f64 / (used()? - before);
        Ok(Figure::plain(format!("{name}, for each processor"), rate, "1/s"))
    }

    async fn grpc(
        &self,
        node: &NodeName,
        operation: Operation,
        callers: usize,
    ) -> anyhow::Result<LoadResult> {
        Connections::open(self.cluster, &self.cluster.address(node, Endpoint::Client))?
            .closed(operation, &self.fixture, callers, self.duration)
            .await?
            .without_failures()
    }
}

async fn delayed_link(port: u16) -> anyhow::Result<FaultProxy> {
    let link = FaultProxy::open(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await?;
    link.delay(DELAY);
    Ok(link)
}

/// Measures the mean round trip over a delayed link, which includes the time of the proxy itself.
async fn round_trip_ms() -> anyhow::Result<f64> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let link = delayed_link(listener.local_addr()?.port()).await?;
    let mut near = TcpStream::connect(link.address()).await?;
    let (mut far, _) = listener.accept().await?;
    let began = Instant::now();
    for _ in 0..ROUND_TRIPS {
        near.write_u8(0).await?;
        far.read_u8().await?;
        far.write_u8(0).await?;
        near.read_u8().await?;
    }
    Ok((began.elapsed() / ROUND_TRIPS).as_secs_f64() * 1_000.0)
}
