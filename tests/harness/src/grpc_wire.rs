//! A gRPC client without a library's checks and timers, which therefore shows what the node itself does.

use crate::calls::SETTLED;
use crate::cluster::{Cluster, Endpoint};
use crate::listeners::listeners;
use crate::names::NodeName;
use anyhow::Context;
use bytes::Bytes;
use h2::client::SendRequest;
use http::request::Builder;
use http::{Request, StatusCode};
use prost::Message;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;

/// Connects to a gRPC listener with a certificate that it admits.
pub async fn connect(
    cluster: &Cluster,
    node: &NodeName,
    endpoint: Endpoint,
) -> anyhow::Result<TlsStream<TcpStream>> {
    let files = match endpoint {
        Endpoint::Admin => cluster.operator_files(),
        Endpoint::Raft => cluster.listener_files(node, "raft"),
        Endpoint::Replication => {
            let peer = cluster
                .nodes()
                .into_iter()
                .find(|peer| peer.region != node.region);
            cluster.listener_files(&peer.context("there is no other region")?, "replication")
        }
        _ => cluster.caller_files(),
    };
    let listener = listeners(cluster, node)
        .into_iter()
        .find(|listener| listener.endpoint == endpoint)
        .context("not a gRPC listener")?;
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&listener.server_ca)?)?;
    let chain = CertificateDer::pem_file_iter(&files.certificate)?.collect::<Result<_, _>>()?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&files.key)?)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    let socket = TcpStream::connect(("127.0.0.1", cluster.port(node, endpoint))).await?;
    socket.set_nodelay(true)?;
    let tls = TlsConnector::from(Arc::new(config));
    Ok(tls.connect(listener.server_name.try_into()?, socket).await?)
}

/// Starts a valid request for `method`, which has the form `service/Name`.
pub fn post(method: &str) -> Builder {
    Request::post(format!("https://localhost/{method}")).header("content-type", "application/grpc")
}

/// The HTTP status and the gRPC status of a call.
#[derive(Debug)]
pub struct Outcome {
    pub http: StatusCode,
    pub grpc: Status,
}

/// One HTTP/2 connection.
pub struct Wire(SendRequest<Bytes>);

impl Wire {
    pub async fn open(cluster: &Cluster, node: &NodeName, endpoint: Endpoint) -> anyhow::Result<Self> {
        let (sender, connection) = h2::client::handshake(connect(cluster, node, endpoint).await?).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Sends a complete request.
    pub async fn call(&self, head: Builder, message: &impl Message) -> anyhow::Result<Outcome> {
        let mut body = vec![0];
        body.extend(u32::try_from(message.encoded_len())?.to_be_bytes());
        message.encode(&mut body)?;
        self.send(head, body.into(), true).await
    }

    /// Sends the beginning of a request, and never the rest.
    pub async fn begin(&self, head: Builder, body: &'static [u8]) -> anyhow::Result<Outcome> {
        self.send(head, body.into(), false).await
    }

    async fn send(&self, head: Builder, body: Bytes, is_complete: bool) -> anyhow::Result<Outcome> {
        let mut sender = self.0.clone().ready().await?;
        let (response, mut stream) = sender.send_request(head.body(())?, false)?;
        // The node may already have rejected the head.
        let _ = stream.send_data(body, is_complete);
        let outcome = async {
            let (head, mut body) = response.await?.into_parts();
            let mut grpc = Status::from_header_map(&head.headers);
            if grpc.is_none() {
                while body.data().await.transpose()?.is_some() {}
                grpc = body.trailers().await?.as_ref().and_then(Status::from_header_map);
            }
            Ok(Outcome {
                http: head.status,
                grpc: grpc.context("the response has no grpc-status")?,
            })
        };
        tokio::time::timeout(SETTLED, outcome)
            .await
            .context("the call did not end")?
    }
}
