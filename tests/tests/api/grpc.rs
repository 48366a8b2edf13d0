//! The listeners follow the specification of gRPC over HTTP/2, and limit what a client can hold.

use super::{OTHER_REGION, REGION, pass_unless_panicked};
use anyhow::ensure;
use http::Request;
use kms_harness::audit::export;
use kms_harness::calls::SETTLED;
use kms_harness::client::exception;
use kms_harness::cluster::Endpoint;
use kms_harness::grpc_wire::{Wire, connect, post};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use std::fs;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;

const LIST_KEYS: &str = "concord.kms.v1.Kms/ListKeys";
const CHECK: &str = "grpc.health.v1.Health/Check";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_post_with_protobuf_and_a_valid_timeout_is_served() -> anyhow::Result<()> {
    let cluster = TestCluster::start("grpc-heads", &[REGION], 1).await?;
    let wire = Wire::open(&cluster, &NodeName::new(REGION, 1), Endpoint::Client).await?;
    for method in [LIST_KEYS, CHECK] {
        let untyped = || Request::post(format!("https://localhost/{method}"));
        let typed = |content_type: &str| untyped().header("content-type", content_type);
        let cases = [
            (post(method), 200),
            (typed("application/grpc+proto"), 200),
            (typed("application/grpc; charset=utf-8"), 200),
            (post(method).method("GET"), 405),
            (post(method).method("PUT"), 405),
            (untyped(), 415),
            (typed("text/plain"), 415),
            (typed("application/grpc+json"), 415),
            (typed("application/grpc-web"), 415),
            (post(method).header("grpc-timeout", "5s"), 400),
        ];
        let (heads, expected): (Vec<_>, Vec<u16>) = cases.into_iter().unzip();
        let mut statuses = Vec::new();
        for head in heads {
            let outcome = wire.call(head, &()).await?;
            assert_eq!(
                outcome.grpc.code() == Code::Ok,
                outcome.http == 200,
                "{outcome:?}"
            );
            statuses.push(outcome.http.as_u16());
        }
        assert_eq!(statuses, expected, "{method}");
    }
    pass_unless_panicked(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undecodable_messages_and_invalid_request_ids_are_audited() -> anyhow::Result<()> {
    let cluster = TestCluster::start("grpc-audit", &[REGION], 1).await?;
    for (endpoint, service, name) in [
        (Endpoint::Client, "concord.kms.v1.Kms", "Encrypt"),
        (
            Endpoint::Admin,
            "concord.kms.admin.v1.Admin",
            "DescribeReplication",
        ),
    ] {
        let wire = Wire::open(&cluster, &NodeName::new(REGION, 1), endpoint).await?;
        let head = || post(&format!("{service}/{name}"));
        assert_eq!(wire.call(head(), &u64::MAX).await?.grpc.code(), Code::Internal);
        let invalid_id = head().header("amz-sdk-invocation-id", "two words");
        assert_eq!(
            wire.call(invalid_id, &()).await?.grpc.code(),
            Code::InvalidArgument
        );
        let errors: Vec<_> = export(&cluster, name, &[])?
            .into_iter()
            .filter(|event| event.event_name == name)
            .filter_map(|event| event.error_code)
            .collect();
        assert_eq!(errors, ["SerializationException", "ValidationException"]);
    }
    let wire = Wire::open(&cluster, &NodeName::new(REGION, 1), Endpoint::Client).await?;
    let response = wire.call(post("concord.kms.v1.Iam/Call"), &u64::MAX).await?;
    assert_eq!(response.grpc.code(), Code::Internal);
    let events = export(&cluster, "iam", &[])?;
    assert!(events.iter().any(|event| event.event_name == "Unknown"));
    pass_unless_panicked(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_message_is_resource_exhausted() -> anyhow::Result<()> {
    let cluster = TestCluster::start("grpc-oversized", &[REGION], 1).await?;
    for (endpoint, method) in [
        (Endpoint::Client, LIST_KEYS),
        (Endpoint::Client, "concord.kms.v1.Iam/Call"),
        (Endpoint::Client, CHECK),
        (Endpoint::Admin, "concord.kms.admin.v1.Admin/RegionStatus"),
    ] {
        let wire = Wire::open(&cluster, &NodeName::new(REGION, 1), endpoint).await?;
        let oversized = wire.begin(post(method), b"\0\0\x04\0\x01").await?;
        assert_eq!(oversized.grpc.code(), Code::ResourceExhausted, "{method}");
        assert_eq!(exception(&oversized.grpc), "ValidationException", "{method}");
    }
    pass_unless_panicked(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unfinished_and_expired_calls_get_their_status() -> anyhow::Result<()> {
    let cluster = TestCluster::make("grpc-limits", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    let config = cluster.node(&node).config();
    fs::write(
        &config,
        fs::read_to_string(&config)? + "\n[limits]\nhttp_body_ms_max = 1000\n",
    )?;
    cluster.bring_up().await?;
    let check = async |endpoint, method| {
        let wire = Wire::open(&cluster, &node, endpoint).await?;
        let (empty, partial, unended) = tokio::try_join!(
            wire.begin(post(method), b""),
            wire.begin(post(method), b"\0\0\0\0\x09a"),
            wire.begin(post(method), b"\0\0\0\0\0"),
        )?;
        for outcome in [empty, partial, unended] {
            assert_eq!(outcome.grpc.code(), Code::DeadlineExceeded, "{method}");
        }
        let watch = post("grpc.health.v1.Health/Watch").header("grpc-timeout", "50m");
        assert_eq!(wire.call(watch, &()).await?.grpc.code(), Code::DeadlineExceeded);
        anyhow::Ok(())
    };
    tokio::try_join!(
        Box::pin(check(Endpoint::Client, LIST_KEYS)),
        Box::pin(check(Endpoint::Client, "concord.kms.v1.Iam/Call")),
        Box::pin(check(Endpoint::Client, CHECK)),
        Box::pin(check(Endpoint::Admin, "concord.kms.admin.v1.Admin/RegionStatus")),
    )?;
    pass_unless_panicked(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_behind_many_expired_calls_is_served_on_every_listener() -> anyhow::Result<()> {
    let cluster = TestCluster::start("grpc-resets", &[REGION, OTHER_REGION], 1).await?;
    let node = NodeName::new(REGION, 1);
    let mut results = Vec::new();
    for endpoint in [
        Endpoint::Client,
        Endpoint::Admin,
        Endpoint::Raft,
        Endpoint::Replication,
    ] {
        let stream = connect(&cluster, &node, endpoint).await?;
        results.push(call_behind_expired(stream, 6_000).await);
    }
    let stream = TcpStream::connect(("127.0.0.1", cluster.port(&node, Endpoint::Http))).await?;
    results.push(call_behind_expired(stream, 100).await);
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    pass_unless_panicked(cluster)
}

/// Sends what a node finds after a pause: `expired` calls and their resets, and one call that still waits.
/// Returns when that call has a response.
async fn call_behind_expired(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    expired: u32,
) -> anyhow::Result<()> {
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;
    const END_STREAM_AND_HEADERS: u8 = 5;
    /// `POST`, `https` and `/` in HPACK. The shortest request puts the most resets into each read.
    const REQUEST: [u8; 3] = [0x83, 0x87, 0x84];
    const CANCEL: [u8; 4] = [0, 0, 0, 8];

    let mut sent = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    let mut add_frame = |kind, flags, id: u32, payload: &[u8]| {
        sent.extend([0, 0, payload.len() as u8, kind, flags]);
        sent.extend(id.to_be_bytes());
        sent.extend(payload);
    };
    add_frame(SETTINGS, 0, 0, &[]);
    let waiting = 2 * expired + 1;
    for id in (1..waiting).step_by(2) {
        add_frame(HEADERS, END_STREAM_AND_HEADERS, id, &REQUEST);
        add_frame(RST_STREAM, 0, id, &CANCEL);
    }
    add_frame(HEADERS, END_STREAM_AND_HEADERS, waiting, &REQUEST);
    let exchange = async {
        stream.write_all(&sent).await?;
        stream.flush().await?;
        loop {
            let mut head = [0; 9];
            stream.read_exact(&mut head).await?;
            let [_, high, low, kind, _, id @ ..] = head;
            let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
            stream.read_exact(&mut payload).await?;
            ensure!(kind != GOAWAY, "GOAWAY {}", payload.escape_ascii());
            if kind == HEADERS && u32::from_be_bytes(id) == waiting {
                return Ok(());
            }
        }
    };
    tokio::time::timeout(SETTLED, exchange).await?
}
