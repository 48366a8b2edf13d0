//! Every listener rejects unknown, undecodable and oversized messages without memory growth, even from an
//! authenticated client.

use kms_harness::calls::CALL;
use kms_harness::certificates::CertificateFiles;
use kms_harness::client::Credentials;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::ledger::within;
use kms_harness::listeners::{Listener, listeners};
use kms_harness::memory::resident_kib;
use kms_harness::names::NodeName;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_proto::{admin, internal, kms};
use std::collections::BTreeSet;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

const REGION: &str = "us-east-1";
const OTHER: &str = "eu-west-1";
/// Allowed memory growth: far above normal variation, and far below the total size of the messages.
const GROWTH_KIB_MAX: u64 = 64 * 1_024;
/// Size of an ordinary test message. All repetitions together exceed 300 MiB per listener.
const USUAL_BYTES: usize = 64 << 10;
/// Enough for a leak of one kind of message to exceed [`GROWTH_KIB_MAX`].
const REPETITIONS: usize = 1_200;
const SIZES: [usize; 3] = [8 << 20, 64 << 20, 256 << 20];

/// Returns a listener's service name, one of its methods, and a certificate that may call it.
fn service(cluster: &Cluster, endpoint: Endpoint) -> (&'static str, &'static str, CertificateFiles) {
    match endpoint {
        Endpoint::Client => (
            kms::v1::kms_server::SERVICE_NAME,
            "Encrypt",
            cluster.caller_files(),
        ),
        Endpoint::Admin => (
            admin::v1::admin_server::SERVICE_NAME,
            "DescribeReplication",
            cluster.operator_files(),
        ),
        Endpoint::Raft => (
            internal::raft::v1::raft_internal_server::SERVICE_NAME,
            "Identify",
            cluster.listener_files(&NodeName::new(REGION, 1), "raft"),
        ),
        Endpoint::Replication => (
            internal::replication::v1::replication_internal_server::SERVICE_NAME,
            "Ship",
            cluster.listener_files(&NodeName::new(OTHER, 1), "replication"),
        ),
        Endpoint::Metrics | Endpoint::Http => unreachable!("not a gRPC listener"),
    }
}

/// The kinds of bad message. Each method's first field is a string or a message, so a number there does not
/// decode.
enum Malformed {
    UnknownMethod,
    Undecodable,
    Oversized(usize),
}

async fn refused(
    channel: &Channel,
    service: &str,
    method: &str,
    malformed: &Malformed,
) -> anyhow::Result<Status> {
    let mut grpc = Grpc::new(channel.clone()).max_encoding_message_size(usize::MAX);
    grpc.ready().await?;
    let path = |method: &str| PathAndQuery::try_from(format!("/{service}/{method}"));
    let response = match malformed {
        Malformed::UnknownMethod => {
            let codec = ProstCodec::<Vec<u8>, Vec<u8>>::default();
            grpc.unary(within(vec![7; USUAL_BYTES], CALL), path("NoSuchMethod")?, codec)
                .await
        }
        Malformed::Undecodable => {
            let codec = ProstCodec::<u64, Vec<u8>>::default();
            grpc.unary(within(u64::MAX, CALL), path(method)?, codec).await
        }
        Malformed::Oversized(bytes) => {
            let codec = ProstCodec::<Vec<u8>, Vec<u8>>::default();
            grpc.unary(within(vec![7; *bytes], CALL), path(method)?, codec)
                .await
        }
    };
    match response {
        Ok(_) => anyhow::bail!("{service}/{method} accepted the message"),
        Err(status) => Ok(status),
    }
}

fn channel(
    cluster: &Cluster,
    node: &NodeName,
    listener: &Listener,
    files: &CertificateFiles,
) -> anyhow::Result<Channel> {
    let credentials = Credentials {
        identity: Some((&files.certificate, &files.key)),
        server_ca: &listener.server_ca,
        server_name: &listener.server_name,
    };
    credentials.lazy_channel(&cluster.address(node, listener.endpoint))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_messages_are_refused_without_memory_growth() -> anyhow::Result<()> {
    let cluster = TestCluster::start("strange", &[REGION, OTHER], 1).await?;
    let node = NodeName::new(REGION, 1);
    let before = resident_kib(&cluster, &node)?;
    for listener in listeners(&cluster, &node) {
        let (service, method, files) = service(&cluster, listener.endpoint);
        let open = channel(&cluster, &node, &listener, &files)?;
        let unknown = refused(&open, service, method, &Malformed::UnknownMethod).await?;
        assert_eq!(unknown.code(), Code::Unimplemented, "{service}: {unknown:?}");
        let mut undecodable = BTreeSet::new();
        for _ in 0..rounds(REPETITIONS, 5_000) {
            refused(&open, service, method, &Malformed::UnknownMethod).await?;
        }
        // Each of these waits for its audit record, and is too small to affect the memory.
        for _ in 0..rounds(20, 5_000) {
            let status = refused(&open, service, method, &Malformed::Undecodable).await?;
            undecodable.insert(format!("{:?}: {}", status.code(), status.message()));
        }
        assert_eq!(undecodable.len(), 1, "{service}: {undecodable:?}");
        assert!(
            undecodable.iter().all(|error| error.contains("decode")),
            "{service}: {undecodable:?}"
        );
        for bytes in SIZES {
            // The node may close the connection in the middle of the message, so each size uses a new one.
            let open = channel(&cluster, &node, &listener, &files)?;
            refused(&open, service, method, &Malformed::Oversized(bytes)).await?;
        }
        let after = resident_kib(&cluster, &node)?;
        figure(
            "malformed messages",
            &format!("{service}: {before} KiB resident before, {after} KiB after"),
        );
        assert!(
            after < before + GROWTH_KIB_MAX,
            "{service}: memory grew from {before} KiB to {after} KiB"
        );
    }
    cluster.answers(&node).await?;
    cluster.passed();
    Ok(())
}
