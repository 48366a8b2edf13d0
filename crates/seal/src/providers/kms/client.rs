//! One signed call to the JSON API of a KMS. It contacts only the configured endpoint, uses no proxy and
//! follows no redirect.

use super::credentials;
use crate::error::printable;
use crate::{KmsSettings, Result, SealError};
use aws_lc_rs::digest::{SHA256, digest};
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_runtime_api::client::identity::Identity;
use bytes::Bytes;
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

/// The time limit of a call, including connecting.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long one of the endpoint's addresses may take to accept a connection before the next one is tried too.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

const BODY_BYTES_MAX: usize = 32 << 10;

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorResponse {
    #[serde(rename = "__type")]
    exception: String,
    #[serde(alias = "Message")]
    message: String,
}

pub(super) async fn call<T: DeserializeOwned>(
    settings: &KmsSettings,
    operation: &str,
    input: &impl Serialize,
) -> Result<T> {
    let url = settings.url().map_err(SealError::Invalid)?;
    let server = url.authority().map_or("", |authority| authority.as_str());
    let failed =
        |problem: &str| SealError::Provider(format!("{operation} at {server}: {}", printable(problem)));

    let (identity, tls) = read_files(settings, &url)?;
    let request = signed_request(&url, &settings.region, &identity, operation, input);
    let request = request.map_err(|error| failed(&error.to_string()))?;
    let (status, body) = match tokio::time::timeout(TIMEOUT, send(&url, tls, request)).await {
        Ok(response) => response.map_err(|error| failed(&error.to_string()))?,
        Err(_) => return Err(failed(&format!("timed out after {} s", TIMEOUT.as_secs()))),
    };
    if status == StatusCode::OK {
        return serde_json::from_slice(&body).map_err(|_| malformed(operation));
    }
    let ErrorResponse { exception, message } = serde_json::from_slice(&body).unwrap_or_default();
    Err(match exception.rsplit('#').next() {
        None | Some("") => failed(&format!("HTTP status {status}")),
        Some(exception) => failed(&format!("{exception}: {message}")),
    })
}

/// Reads the credentials and, if `url` uses TLS, the CA.
pub(super) fn read_files(settings: &KmsSettings, url: &Uri) -> Result<(Identity, Option<TlsConnector>)> {
    let identity = credentials::read(&settings.credentials_file, settings.profile.as_deref())?.into();
    let tls = match url.scheme_str() {
        Some("http") => None,
        _ => Some(connector(settings.ca.as_deref())?),
    };
    Ok((identity, tls))
}

/// Returns the error for a response that cannot be parsed. It quotes nothing, because that could be the key.
pub(super) fn malformed(operation: &str) -> SealError {
    SealError::Provider(format!(
        "the response to {operation} is malformed; is the endpoint a KMS?"
    ))
}

fn signed_request(
    url: &Uri,
    region: &str,
    identity: &Identity,
    operation: &str,
    input: &impl Serialize,
) -> Result<Request<Full<Bytes>>, Failure> {
    let mut body = Zeroizing::new(Vec::with_capacity(BODY_BYTES_MAX));
    serde_json::to_writer(&mut *body, input)?;
    let target = format!("TrentService.{operation}");
    let headers = [
        ("host", url.authority().map_or("", |authority| authority.as_str())),
        ("content-type", "application/x-amz-json-1.1"),
        ("x-amz-target", target.as_str()),
    ];
    // The signer logs what it is given at trace level, so it gets only the body's digest.
    let body_digest =
        SignableBody::Precomputed(base16ct::lower::encode_string(digest(&SHA256, &body).as_ref()));
    let signable = SignableRequest::new("POST", url.to_string(), headers.into_iter(), body_digest)?;
    let parameters = SigningParams::builder()
        .identity(identity)
        .region(region)
        .name("kms")
        .time(SystemTime::now())
        .settings(SigningSettings::default())
        .build()?;
    let (signature, _) = sign(signable, &parameters.into())?.into_parts();

    let mut request =
        Request::post("/").header("user-agent", concat!("concord-kms/", env!("CARGO_PKG_VERSION")));
    for (name, value) in headers.into_iter().chain(signature.headers()) {
        request = request.header(name, value);
    }
    Ok(request.body(Full::new(Bytes::from_owner(body)))?)
}

fn connector(ca: Option<&Path>) -> Result<TlsConnector> {
    let mut authorities = RootCertStore::empty();
    match ca {
        Some(path) => {
            let pem = kms_text::read_pem(path).map_err(SealError::io("CA file", path))?;
            authorities.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten())
        }
        None => authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs),
    };
    if authorities.is_empty() {
        let source = ca.map_or("the system's trust store".to_owned(), |path| {
            path.display().to_string()
        });
        return Err(SealError::Provider(format!(
            "{source} has no CA certificate; set `ca` to the PEM file of the endpoint's CA"
        )));
    }
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| SealError::Provider(error.to_string()))?
        .with_root_certificates(authorities)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

async fn send(
    url: &Uri,
    tls: Option<TlsConnector>,
    request: Request<Full<Bytes>>,
) -> Result<(StatusCode, Zeroizing<Vec<u8>>), Failure> {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = url.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
    let socket = connect(host, port).await?;
    match tls {
        Some(tls) => {
            let name = ServerName::try_from(host.to_owned())?;
            exchange(Box::pin(tls.connect(name, socket)).await?, request).await
        }
        None => exchange(socket, request).await,
    }
}

/// Connects to the first of the host's addresses that responds.
async fn connect(host: &str, port: u16) -> Result<TcpStream, Failure> {
    let mut addresses: VecDeque<_> = tokio::net::lookup_host((host, port)).await?.collect();
    let mut attempts = JoinSet::new();
    let mut failure = Failure::from("the host has no address");
    loop {
        if let Some(address) = addresses.pop_front() {
            attempts.spawn(TcpStream::connect(address));
        }
        match tokio::time::timeout(NEXT_ADDRESS_AFTER, attempts.join_next()).await {
            Ok(Some(attempt)) => match attempt? {
                Ok(socket) => {
                    socket.set_nodelay(true)?;
                    return Ok(socket);
                }
                Err(error) => failure = error.into(),
            },
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
) -> Result<(StatusCode, Zeroizing<Vec<u8>>), Failure> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(Box::new(stream))).await?;
    // The task ends when the sender is dropped, also if the call is abandoned.
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await?;
    Ok((head.status, Zeroizing::new(body.to_bytes().into())))
}
