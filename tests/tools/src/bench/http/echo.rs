//! The baseline for HTTP requests: a bare axum server in its own process that echoes JSON.

use axum::routing::post;
use axum::{Json, Router};
use bytes::Bytes;
use http::StatusCode;
use rustls::ServerConfig;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The body of an Encrypt request.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EchoRequest {
    key_id: String,
    plaintext: String,
}

/// The body of an Encrypt response.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct EchoResponse {
    ciphertext_blob: String,
    key_id: String,
}

/// Parses the body directly, because axum's `Json` extractor rejects the AWS JSON media type.
async fn echo(body: Bytes) -> Result<Json<EchoResponse>, StatusCode> {
    let request: EchoRequest = serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    Ok(Json(EchoResponse {
        ciphertext_blob: request.plaintext,
        key_id: request.key_id,
    }))
}

/// Serves until the process exits.
///
/// # Errors
/// Fails if a file cannot be read or the address is in use.
pub async fn serve(address: SocketAddr, certificate: &Path, key: &Path) -> anyhow::Result<()> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_file_iter(certificate)?.collect();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain?, PrivateKeyDer::from_pem_file(key)?)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let listener = TlsListener {
        tcp: TcpListener::bind(address).await?,
        acceptor: TlsAcceptor::from(Arc::new(config)),
    };
    axum::serve(listener, Router::new().route("/", post(echo))).await?;
    Ok(())
}

/// Accepts connections over TLS.
struct TlsListener {
    tcp: TcpListener,
    acceptor: TlsAcceptor,
}

impl axum::serve::Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            // Errors can be ignored here: only the benchmark connects, and it reports failed connections
            // itself.
            let Ok((socket, address)) = self.tcp.accept().await else {
                continue;
            };
            let prompt = socket.set_nodelay(true);
            if let (Ok(()), Ok(stream)) = (prompt, self.acceptor.accept(socket).await) {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.tcp.local_addr()
    }
}
