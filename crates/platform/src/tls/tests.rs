//! Tests of the certificate checks on inbound and outbound connections.

mod failures;
mod revocation;

use super::*;
use crate::config::Mode;
use crate::identity::{
    Identity, IdentityError, Subject, node_dns_name, region_dns_name, {self},
};
use crate::testing::{Authority, Issued, LONG_WAIT, listener_files, write_key};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kms_domain::vocabulary::{NodeId, RegionName};
use std::path::Path;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::Service;

const NODE_1: &str = "spiffe://local/region/us-east-1/node/1";
const NODE_2: &str = "spiffe://local/region/us-east-1/node/2";

fn region() -> RegionName {
    "us-east-1".parse().unwrap()
}

fn node_certificate(authority: &Authority, node: NodeId) -> Issued {
    let uri = format!("spiffe://local/region/us-east-1/node/{node}");
    authority.issue(&node_dns_name("local", &region(), node), &[&uri])
}

fn loaded(folder: &Path, name: &str, issued: &Issued, ca_pem: &str) -> Arc<ReloadingTls> {
    let listener = listener_files(folder, name, issued, ca_pem);
    Arc::new(ReloadingTls::load("test", &listener, Mode::Development).unwrap())
}

/// Serves the health service to nodes of the cluster `local`, and returns its address.
async fn serve(tls: Arc<ReloadingTls>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let identify: Identify<(RegionName, NodeId)> = Arc::new(|_, chain, _| identity::node("local", chain));
    let authenticator = Arc::new(PeerAuthenticator::new("test", Arc::clone(&tls), identify));
    let (reporter, health) = tonic_health::server::health_reporter();
    reporter
        .set_service_status("", tonic_health::ServingStatus::Serving)
        .await;
    let routes = Routes::new(health);
    tokio::spawn(async move {
        while let Ok((socket, peer)) = listener.accept().await {
            socket.set_nodelay(true).unwrap();
            let handshake = TlsAcceptor::from(tls.server_config()).accept(socket);
            let authenticator = Arc::clone(&authenticator);
            let routes = routes.clone();
            tokio::spawn(async move {
                let Ok(stream) = handshake.await else {
                    return;
                };
                let Ok(connection) = authenticator.authenticate(stream, peer) else {
                    return;
                };
                serve_connection(connection, routes).await;
            });
        }
    });
    address
}

async fn serve_connection(connection: Connection<(RegionName, NodeId), TcpStream>, routes: Routes) {
    let service = service_fn(move |request: http::Request<Incoming>| routes.clone().call(request));
    let server = http2::Builder::new(TokioExecutor::new());
    // The tests observe a failed connection from the client's side.
    let _ = server
        .serve_connection(TokioIo::new(connection.stream), service)
        .await;
}

/// Connects to `address`, expecting node 1.
fn dial(tls: &Arc<ReloadingTls>, address: &str) -> HealthClient<Channel> {
    let dialler = NodeDialler::new(Arc::clone(tls), "local", region());
    HealthClient::new(dialler.channel_to(1, address).unwrap())
}

/// Whether a health check of node 1 at `address` succeeds with these credentials.
async fn reaches(dialler: &Arc<ReloadingTls>, address: &str) -> bool {
    let check = HealthCheckRequest {
        service: String::new(),
    };
    timeout(LONG_WAIT, dial(dialler, address).check(check))
        .await
        .unwrap()
        .is_ok()
}

#[tokio::test]
async fn listener_accepts_region_node_and_rejects_other_identities() {
    let folder = tempfile::tempdir().unwrap();
    let (authority, stranger) = (Authority::new("test"), Authority::new("stranger"));
    let pem = authority.pem();
    let server = loaded(folder.path(), "server", &node_certificate(&authority, 1), &pem);
    let address = serve(server).await;

    let member = loaded(folder.path(), "member", &node_certificate(&authority, 2), &pem);
    assert!(reaches(&member, &address).await);

    let wrong_ca = loaded(folder.path(), "wrong-ca", &node_certificate(&stranger, 2), &pem);
    assert!(!reaches(&wrong_ca, &address).await, "another CA's certificate");
    let dns = node_dns_name("local", &region(), 2);
    for (name, uris) in [
        (
            "other-cluster",
            &["spiffe://elsewhere/region/us-east-1/node/2"][..],
        ),
        ("caller", &["spiffe://local/account/111122223333/user/alice"][..]),
        ("operator", &["spiffe://local/operator/olga"][..]),
        ("two-uris", &[NODE_1, NODE_2][..]),
        ("no-uri", &[][..]),
    ] {
        let refused = loaded(folder.path(), name, &authority.issue(&dns, uris), &pem);
        assert!(!reaches(&refused, &address).await, "{name}");
    }
    assert!(reaches(&member, &address).await, "the listener keeps serving");
}

#[tokio::test]
async fn peer_without_a_certificate_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let server = loaded(
        folder.path(),
        "server",
        &node_certificate(&authority, 1),
        &authority.pem(),
    );
    let address = serve(server).await;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(authority.der()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let socket = TcpStream::connect(&address).await.unwrap();
    let name = node_dns_name("local", &region(), 1).try_into().unwrap();
    // In TLS 1.3 the client's handshake completes before the server checks it, so the rejection arrives on
    // the first read.
    let stream = tokio_rustls::TlsConnector::from(Arc::new(config))
        .connect(name, socket)
        .await;
    if let Ok(mut stream) = stream {
        let mut buffer = [0; 64];
        let read = tokio::io::AsyncReadExt::read(&mut stream, &mut buffer);
        let answer = timeout(LONG_WAIT, read).await.unwrap();
        assert!(answer.is_err(), "{answer:?}");
    }
}

#[tokio::test]
async fn dialler_rejects_the_wrong_node_at_an_address() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let pem = authority.pem();
    let member = loaded(folder.path(), "member", &node_certificate(&authority, 2), &pem);
    let dns_of_1 = node_dns_name("local", &region(), 1);
    for (name, dns, uri) in [
        (
            "name-of-3",
            node_dns_name("local", &region(), 3),
            "spiffe://local/region/us-east-1/node/3",
        ),
        (
            "uri-of-3",
            dns_of_1.clone(),
            "spiffe://local/region/us-east-1/node/3",
        ),
        ("other-region", dns_of_1, "spiffe://local/region/eu-west-1/node/1"),
    ] {
        let server = loaded(folder.path(), name, &authority.issue(&dns, &[uri]), &pem);
        let address = serve(server).await;
        assert!(!reaches(&member, &address).await, "{name}");
    }
}

#[tokio::test]
async fn reload_applies_valid_certificates_and_ignores_invalid_ones() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let both = format!("{}{}", old.pem(), new.pem());
    let listener = listener_files(folder.path(), "server", &node_certificate(&old, 1), &both);
    let server = Arc::new(ReloadingTls::load("test", &listener, Mode::Development).unwrap());
    let address = serve(Arc::clone(&server)).await;
    let trusts_old = loaded(folder.path(), "a", &node_certificate(&old, 2), &old.pem());
    let trusts_new = loaded(folder.path(), "b", &node_certificate(&new, 2), &new.pem());
    assert!(reaches(&trusts_old, &address).await);
    assert!(!reaches(&trusts_new, &address).await);

    std::fs::write(&listener.certificate, "no certificate at all").unwrap();
    server.reload();
    assert!(reaches(&trusts_old, &address).await, "the old certificate stays");

    let renewed = node_certificate(&new, 1);
    std::fs::write(&listener.certificate, &renewed.certificate).unwrap();
    write_key(&listener.key, &renewed.key);
    server.reload();
    assert!(reaches(&trusts_new, &address).await);
    assert!(!reaches(&trusts_old, &address).await);
}

#[tokio::test]
async fn region_certificate_must_come_from_the_pinned_ca() {
    let folder = tempfile::tempdir().unwrap();
    let (pinned, other) = (Authority::new("eu-west-1"), Authority::new("ap-southeast-1"));
    let bundle = format!("{}{}", pinned.pem(), other.pem());
    let dns = region_dns_name("local", &region());
    // The other region's CA issues a certificate with the pinned region's name.
    let impostor = loaded(folder.path(), "impostor", &other.issue(&dns, &[NODE_1]), &bundle);
    let genuine = loaded(folder.path(), "genuine", &pinned.issue(&dns, &[NODE_1]), &bundle);
    let pin = genuine.own_issuer_spki_sha256().unwrap();
    assert_ne!(pin, impostor.own_issuer_spki_sha256().unwrap());

    let dialler = RegionDialler::new(Arc::clone(&genuine), "local");
    for (tls, admitted) in [(genuine, true), (impostor, false)] {
        let address = serve(tls).await;
        let channel = dialler.channel_to(&region(), pin, &address).unwrap();
        let check = HealthCheckRequest {
            service: String::new(),
        };
        let answer = timeout(LONG_WAIT, HealthClient::new(channel).check(check))
            .await
            .unwrap();
        assert_eq!(answer.is_ok(), admitted);
    }
}

#[test]
fn extra_chain_certificates_do_not_determine_the_issuer() {
    let folder = tempfile::tempdir().unwrap();
    let (mine, other) = (Authority::new("a"), Authority::new("b"));
    let bundle = format!("{}{}", mine.pem(), other.pem());
    let tls = loaded(folder.path(), "server", &node_certificate(&mine, 1), &bundle);
    let chain = [node_certificate(&other, 2).der, mine.der()];
    let issuer = tls.issuer_spki_sha256(&chain).unwrap();
    assert_ne!(issuer, tls.own_issuer_spki_sha256().unwrap());
}

#[test]
fn group_readable_private_key_is_rejected() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let issued = node_certificate(&authority, 1);
    let listener = listener_files(folder.path(), "server", &issued, &authority.pem());
    std::fs::set_permissions(&listener.key, std::fs::Permissions::from_mode(0o640)).unwrap();
    let error = ReloadingTls::load("test", &listener, Mode::Development)
        .err()
        .unwrap();
    assert!(error.to_string().contains("0640"), "{error}");
}

#[test]
fn production_mode_rejects_a_development_ca() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(DEVELOPMENT_CA_ORGANIZATION);
    let issued = node_certificate(&authority, 1);
    let listener = listener_files(folder.path(), "server", &issued, &authority.pem());
    assert!(ReloadingTls::load("test", &listener, Mode::Development).is_ok());
    let error = ReloadingTls::load("test", &listener, Mode::Production).err();
    assert!(matches!(error, Some(TlsError::DevelopmentCa(_))));
}

#[test]
fn certificate_uri_parses_as_node_user_or_operator() {
    let node: Identity = NODE_2.parse().unwrap();
    assert_eq!(node.cluster, "local");
    assert_eq!(
        node.subject,
        Subject::Node {
            region: region(),
            node_id: 2
        }
    );
    let user: Identity = "spiffe://local/account/111122223333/user/alice".parse().unwrap();
    let principal = "arn:aws:iam::111122223333:user/alice".parse().unwrap();
    assert_eq!(user.subject, Subject::User { principal });
    let operator: Identity = "spiffe://local/operator/olga".parse().unwrap();
    assert_eq!(
        operator.subject,
        Subject::Operator {
            name: "olga".to_owned(),
            role: crate::identity::Role::Operator,
        }
    );
}

#[test]
fn malformed_certificate_uri_is_rejected() {
    for uri in [
        "",
        "spiffe://",
        "spiffe://local",
        "https://local/operator/olga",
        "SPIFFE://local/operator/olga",
        "spiffe:///operator/olga",
        "spiffe://local/operator/",
        "spiffe://local/operator/olga/",
        "spiffe://local/operator/ol ga",
        "spiffe://local/operator/olga?x",
        "spiffe://local/account/11112222333/user/alice",
        "spiffe://local/account/11112222333a/user/alice",
        // Regression case from fuzzing: this must not parse as the user "x:user/alice" of account
        // 111122223333.
        "spiffe://local/account/111122223333:x/user/alice",
        "spiffe://local/account/111122223333/user/",
        "spiffe://local/account/111122223333/role/alice",
        "spiffe://local/account/111122223333/user/a/b",
        "spiffe://local/region/us-east-1/node/0",
        "spiffe://local/region/us-east-1/node/01",
        "spiffe://local/region/us-east-1/node/+1",
        "spiffe://local/region/us-east-1/node/18446744073709551616",
        "spiffe://local/region/US/node/1",
        "spiffe://local/region/us-east-1/node/1/x",
    ] {
        let refused = uri.parse::<Identity>();
        assert!(
            matches!(refused, Err(IdentityError::Malformed(_))),
            "{uri:?}: {refused:?}"
        );
    }
}
