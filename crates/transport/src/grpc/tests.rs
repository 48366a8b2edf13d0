//! Tests of the gRPC server behind a TLS listener.

use super::{MessageLimits, Router, serve};
use crate::admission::{Capacity, Listener};
use crate::mutual_tls::incoming;
use kms_platform::config::{Limits, Mode};
use kms_platform::identity::node_dns_name;
use kms_platform::testing::{Authority, HOUR_MS, LONG_WAIT, listener_files};
use kms_platform::tls::{Identify, NodeDialler, ReloadingTls};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

/// The tests of `kms-platform` cover the other reasons for which a TLS stream ends.
#[tokio::test]
async fn open_call_ends_when_its_peer_is_no_longer_trusted() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let former = Authority::new("former");
    let region = "us-east-1".parse().unwrap();
    let load = |issuer: &Authority, node| {
        let uri = format!("spiffe://local/region/us-east-1/node/{node}");
        let issued = issuer.issue(&node_dns_name("local", &region, node), &[&uri]);
        let trusted = format!("{}{}", authority.pem(), former.pem());
        let files = listener_files(folder.path(), &format!("node-{node}"), &issued, &trusted);
        (
            Arc::new(ReloadingTls::load("test", &files, Mode::Development).unwrap()),
            files,
        )
    };
    let (server, server_files) = load(&authority, 1);
    let (client, _) = load(&former, 2);

    let limits = Limits {
        handshake_ms_max: HOUR_MS,
        ..Limits::default()
    };
    let listener = Listener::bind("test", ([127, 0, 0, 1], 0).into(), Capacity::new(8, 0), &limits).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let identify: Identify<()> = Arc::new(|_, _, _| Ok(()));
    let connections = incoming(
        listener,
        Arc::clone(&server),
        identify,
        &limits,
        Default::default(),
    );
    let (_reporter, health) = tonic_health::server::health_reporter();
    let router = Arc::new(Router::new(Routes::new(health)));
    tokio::spawn(serve(
        connections,
        router,
        &limits,
        MessageLimits::public(&limits),
        CancellationToken::new(),
    ));

    let dialler = NodeDialler::new(client, "local", region);
    let mut health = HealthClient::new(dialler.channel_to(1, &address).unwrap());
    let mut stream = health
        .watch(HealthCheckRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert!(stream.message().await.unwrap().is_some());

    std::fs::write(&server_files.ca, authority.pem()).unwrap();
    server.reload();
    assert!(
        tokio::time::timeout(LONG_WAIT, stream.message())
            .await
            .unwrap()
            .is_err()
    );
}
