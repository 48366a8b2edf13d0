//! Policies see the address in a load balancer's PROXY protocol header, and nobody else can send one.

use anyhow::Context;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::primitives::Blob;
use kms_harness::aws_sdk::client_at;
use kms_harness::calls::{SETTLED, encrypt, log_lines};
use kms_harness::client::{Credentials, exception};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_harness::xks_listener;
use kms_proto::kms::v1::kms_client::KmsClient;
use std::net::{Ipv4Addr, SocketAddr};
use std::{fs, io};
use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

const REGION: &str = "us-east-1";
const BALANCER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const STRANGER: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// These two addresses appear only in headers.
const OFFICE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 7);
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);

fn header(source: Ipv4Addr) -> Vec<u8> {
    let mut header = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c".to_vec();
    header.extend(source.octets());
    // The destination, and both ports.
    header.extend([127_u8, 0, 0, 1, 200, 0, 1, 187]);
    header
}

async fn connect(from: Ipv4Addr, port: u16, first_bytes: &[u8]) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((from, 0).into())?;
    let mut stream = socket.connect((Ipv4Addr::LOCALHOST, port).into()).await?;
    stream.write_all(first_bytes).await?;
    Ok(stream)
}

/// Relays connections to `port` from the address `from`, and claims that their client is `source`.
async fn relay(from: Ipv4Addr, source: Ipv4Addr, port: u16) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut node = connect(from, port, &header(source)).await?;
                copy_bidirectional(&mut client, &mut node).await
            });
        }
    });
    Ok(address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn source_ip_deny_holds_and_forged_headers_are_rejected() -> anyhow::Result<()> {
    let cluster = TestCluster::make("proxy_protocol", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    xks_listener::add_listener(&cluster, &node, "")?;
    let http = cluster.port(&node, Endpoint::Http);
    let grpc = cluster.port(&node, Endpoint::Client);
    let listeners = [
        ("http", http),
        ("client", grpc),
        ("xks", xks_listener::port(&cluster, &node)),
    ];
    let config = cluster.node(&node).config();
    for (name, _) in listeners {
        let section = format!("[{name}]\n");
        let listed = format!("{section}proxy_protocol_from = [\"{BALANCER}/32\"]\n");
        fs::write(&config, fs::read_to_string(&config)?.replace(&section, &listed))?;
    }
    cluster.bring_up().await?;
    let signer = cluster.create_administrator(ACCOUNT).await?;

    // Other addresses connect without a header.
    let direct = client_at(cluster.address(&node, Endpoint::Http), REGION, &signer);
    let policy = serde_json::json!({"Statement": [
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*",
         "Condition": {"IpAddress": {"aws:SourceIp": "198.51.100.0/24"}}},
    ]});
    let created = direct.create_key().policy(policy.to_string()).send().await?;
    let key = created.key_metadata().context("metadata")?.key_id();

    let files = cluster.caller_files();
    let credentials = Credentials {
        identity: Some((&files.certificate, &files.key)),
        server_ca: &cluster.client_ca(),
        server_name: "localhost",
    };
    for (from, source) in [(BALANCER, OFFICE), (BALANCER, OUTSIDE), (STRANGER, OFFICE)] {
        let address = relay(from, source, http).await?;
        let kms = client_at(format!("http://{address}"), REGION, &signer);
        let over_http = kms.encrypt().key_id(key).plaintext(Blob::new("x")).send().await;
        let address = relay(from, source, grpc).await?;
        let mut kms = KmsClient::new(credentials.lazy_channel(&format!("https://{address}"))?);
        let over_grpc = encrypt(&mut kms, key, b"x").await;
        let is_allowed = from == BALANCER && source == OFFICE;
        assert_eq!(
            over_http.is_ok(),
            is_allowed,
            "{source} through {from}: {over_http:?}"
        );
        assert_eq!(
            over_grpc.is_ok(),
            is_allowed,
            "{source} through {from}: {over_grpc:?}"
        );
        if source == OUTSIDE {
            let denied = Some("AccessDeniedException");
            assert_eq!(over_http.unwrap_err().code(), denied);
            assert_eq!(
                over_grpc.unwrap_err().downcast_ref().map(exception).as_deref(),
                denied
            );
        }
    }

    for (name, port) in listeners {
        for (from, bytes, reason) in [
            (STRANGER, header(OFFICE), "sent a PROXY protocol header"),
            (
                BALANCER,
                b"POST / HTTP/1.1\r\n".to_vec(),
                "sent no PROXY protocol header",
            ),
        ] {
            until(
                &format!("{name} to log that {from} {reason}"),
                SETTLED,
                || async {
                    connect(from, port, &bytes).await?;
                    let lines = log_lines(&cluster, &node, reason)?;
                    anyhow::ensure!(lines.iter().any(|line| line.contains(name)), "{lines:?}");
                    Ok(())
                },
            )
            .await?;
        }
    }
    cluster.passed();
    Ok(())
}
