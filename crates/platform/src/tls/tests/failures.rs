//! Tests of rejection messages and unresponsive addresses.

use super::*;
use tonic::Code;

#[tokio::test]
async fn rejected_peer_receives_the_reason() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let pem = authority.pem();
    let server = loaded(folder.path(), "server", &node_certificate(&authority, 1), &pem);
    let address = serve(server).await;
    let dns = node_dns_name("local", &region(), 2);
    for (name, uri) in [
        ("other-cluster", "spiffe://elsewhere/region/us-east-1/node/2"),
        ("caller", "spiffe://local/account/111122223333/user/alice"),
    ] {
        let peer = loaded(folder.path(), name, &authority.issue(&dns, &[uri]), &pem);
        let mut client = dial(&peer, &address);
        // Every call gets the reason, not only the first.
        for _ in 0..2 {
            let status = client.check(HealthCheckRequest::default()).await.unwrap_err();
            assert_eq!(status.code(), Code::PermissionDenied, "{status}");
            let reason =
                format!("names {uri}, but this listener accepts only spiffe://local/region/REGION/node/ID");
            assert!(status.message().contains(&reason), "{status}");
        }
    }
}

#[tokio::test]
async fn dialler_tries_next_address_when_the_first_hangs() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let pem = authority.pem();
    let responsive = serve(loaded(
        folder.path(),
        "server",
        &node_certificate(&authority, 1),
        &pem,
    ))
    .await;
    // This listener accepts connections but never responds, like a suspended process.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [silent.local_addr().unwrap(), responsive.parse().unwrap()];
    let member = loaded(folder.path(), "member", &node_certificate(&authority, 2), &pem);
    let target = NodeDialler::new(member, "local", region()).target(1);
    target.connect_to_any(addresses.into_iter()).await.unwrap();
}
