//! The behaviour of a sealed node. It is sealed here because its root key file is missing or wrong.

use anyhow::Context;
use kms_harness::calls::{SETTLED, log_lines};
use kms_harness::client::Credentials;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::names::NodeName;
use kms_harness::restore::kmsd;
use kms_harness::seals::{
    REGION, Witness, assert_fails, files_in, problems, remove, seal, sealed_reason, text,
};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixDatagram};
use tokio::time::timeout;

/// Longer than an election timeout, after which a node without a leader contacts its peers.
const SILENCE: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sealed_node_opens_no_data_and_sends_no_raft_message() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("seal-sealed-node", &[REGION], 3).await?;
    let (nodes, witness) = (cluster.nodes(), Witness::create(&cluster, REGION).await?);
    let (node, data) = (&nodes[0], cluster.node(&nodes[0]).data());
    assert_fails(
        remove(&cluster, REGION, "file"),
        &["seal \"file\" cannot be removed", "no other tested seal"],
    );
    assert!(
        !data.join("seal").exists(),
        "a plain file configuration has a seal file"
    );

    let (key_file, kept) = (
        cluster.folder().join(REGION).join("root.key"),
        cluster.folder().join("kept.key"),
    );
    fs::rename(&key_file, &kept)?;
    // The nodes notice at their next check. Any seal call makes them check now.
    assert!(seal(&cluster, REGION, &["test", "file"]).is_err());
    assert_eq!(
        problems(&cluster, &["seal_failing"]).await?[0]["Severity"],
        "failing"
    );

    // The test takes the place of node 2, and holds the lock that a node needs to open its data.
    cluster.stop_all()?;
    let peer = TcpListener::bind(("127.0.0.1", cluster.port(&nodes[1], Endpoint::Raft))).await?;
    let lock = fs::File::open(data.join("lock"))?;
    lock.try_lock()?;
    let before = modification_times(&data)?;
    let socket_path = cluster.folder().join("notify");
    let systemd = UnixDatagram::bind(&socket_path)?;
    cluster.set_environment(
        node,
        vec![("NOTIFY_SOCKET".to_owned(), text(&socket_path).to_owned())],
    );
    cluster.start(node)?;
    sealed_reason(&cluster, node, "root.key").await?;
    let mut notification = [0; 64];
    let length = timeout(SETTLED, systemd.recv(&mut notification)).await??;
    assert!(notification[..length].starts_with(b"READY=1"));
    reports_that_it_is_sealed(&cluster, node).await?;
    assert!(
        timeout(SILENCE, peer.accept()).await.is_err(),
        "a sealed node contacted its peer"
    );
    assert_eq!(modification_times(&data)?, before);
    cluster.stop(node)?;
    assert!(log_lines(&cluster, node, "the node is exiting")?.is_empty());
    drop(lock);

    // The key of another region opens as a seal, but not the data folder.
    kmsd(
        &cluster,
        &["seal", "init", "--development", "--out", text(&key_file)],
    )?;
    cluster.set_environment(node, Vec::new());
    cluster.start(node)?;
    sealed_reason(&cluster, node, "does not open the data folder").await?;

    fs::rename(&kept, &key_file)?;
    timeout(SETTLED, peer.accept())
        .await
        .context("the node did not unseal")??;
    drop(peer);
    cluster.start_all()?;
    witness.check(&cluster).await?;
    assert!(metrics(&cluster, node).await?.contains("\nkms_sealed 0\n"));
    problems(&cluster, &[]).await?;
    cluster.passed();
    Ok(())
}

async fn reports_that_it_is_sealed(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    for endpoint in [
        Endpoint::Client,
        Endpoint::Http,
        Endpoint::Raft,
        Endpoint::Replication,
    ] {
        assert!(
            TcpStream::connect(("127.0.0.1", cluster.port(node, endpoint)))
                .await
                .is_err(),
            "{endpoint:?}"
        );
    }
    let shown = until("the metrics", SETTLED, || metrics(cluster, node)).await?;
    assert!(
        shown.contains("\nkms_sealed 1\n") && shown.contains("\nkms_serving 0\n"),
        "{shown}"
    );
    assert_eq!(health(cluster, node).await?, NOT_SERVING);
    // kmsctl retries until its timeout, and reports the seal only if a response has arrived by then.
    let refused = until("kmsctl to report the seal", SETTLED, || async {
        match cluster.kmsctl(&["region", "wrapping-keys", "--timeout", "1s"]) {
            Err(error) if !error.to_string().contains("is sealed") => Err(error),
            outcome => Ok(outcome),
        }
    })
    .await?;
    assert_fails(refused, &["node 1 is sealed: ", "root.key"]);
    // Above all, the status must not suggest that the region is empty.
    assert_eq!(
        problems(cluster, &["node_sealed"]).await?[0]["Severity"],
        "failing"
    );
    Ok(())
}

/// `grpc.health.v1.HealthCheckResponse.ServingStatus.NOT_SERVING`.
const NOT_SERVING: u32 = 2;

/// Checks the health of the admin listener. On the wire, the request is like an empty message and the response
/// is like a wrapped number.
async fn health(cluster: &Cluster, node: &NodeName) -> anyhow::Result<u32> {
    let files = cluster.operator_files();
    let credentials = Credentials {
        identity: Some((&files.certificate, &files.key)),
        server_ca: &cluster.admin_ca(),
        server_name: "localhost",
    };
    let mut client =
        tonic::client::Grpc::new(credentials.lazy_channel(&cluster.address(node, Endpoint::Admin))?);
    client.ready().await?;
    let (path, codec) = (
        "/grpc.health.v1.Health/Check".parse()?,
        tonic_prost::ProstCodec::<(), u32>::default(),
    );
    Ok(client
        .unary(tonic::Request::new(()), path, codec)
        .await?
        .into_inner())
}

async fn metrics(cluster: &Cluster, node: &NodeName) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", cluster.port(node, Endpoint::Metrics))).await?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

fn modification_times(folder: &Path) -> anyhow::Result<BTreeMap<PathBuf, SystemTime>> {
    let mut times = BTreeMap::new();
    for path in files_in(folder)? {
        if path.is_dir() {
            times.extend(modification_times(&path)?);
        }
        times.insert(path.clone(), path.metadata()?.modified()?);
    }
    Ok(times)
}
