//! HTTP callers that behave like AWS clients. Each sends signed JSON POST requests on its own persistent TLS
//! connection, over HTTP/1.1 or, if negotiated, HTTP/2.

use crate::aws_client::signer;
use crate::aws_profiles::AwsCredentials;
use crate::load::{LoadResult, closed_loop};
use anyhow::Context;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_runtime_api::client::identity::Identity;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, HeaderValue};
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const SERVER_NAME: &str = "localhost";

/// An HTTPS server on this machine.
#[derive(Clone)]
pub struct Target {
    /// The server's port.
    pub port: u16,
    tls: TlsConnector,
}

impl Target {
    /// Describes the server on `port`, whose certificate is issued by `ca`. Clients offer only the protocol
    /// `alpn`.
    ///
    /// # Errors
    /// Fails if the CA file cannot be read.
    pub fn new(port: u16, ca: &Path, alpn: &[u8]) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_file_iter(ca)? {
            roots.add(certificate?)?;
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![alpn.to_owned()];
        Ok(Self {
            port,
            tls: TlsConnector::from(Arc::new(config)),
        })
    }

    /// Opens a TLS connection.
    ///
    /// # Errors
    /// Fails if the connection or the handshake fails.
    pub async fn connect(&self) -> anyhow::Result<TlsStream<TcpStream>> {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).await?;
        socket.set_nodelay(true)?;
        let name = ServerName::try_from(SERVER_NAME)?;
        Ok(self.tls.connect(name, socket).await?)
    }
}

/// An unsigned request to KMS or STS, and the credentials to sign it with.
#[derive(Clone)]
pub struct Call {
    host: String,
    region: String,
    identity: Identity,
    /// The KMS operation, or `None` if the body is a form for STS.
    operation: Option<&'static str>,
    body: Bytes,
}

/// How often a caller signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signing {
    /// Sign every request, as AWS clients do.
    EachCall,
    /// Sign once per load run and resend the same request.
    Once,
}

impl fmt::Display for Signing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::EachCall => "each call signed",
            Self::Once => "one signature reused",
        })
    }
}

/// A signed request. It can be sent again until its signature is five minutes old.
#[derive(Clone)]
pub struct Signed {
    headers: HeaderMap,
    body: Bytes,
}

impl Call {
    /// Creates a request for a KMS operation.
    pub fn new(
        target: &Target,
        region: &str,
        credentials: &AwsCredentials,
        operation: &'static str,
        body: impl Into<Bytes>,
    ) -> Self {
        Self::to_port(target.port, region, credentials, operation, body)
    }

    /// Like [`Call::new`], for a server on this machine that may not use TLS.
    pub fn to_port(
        port: u16,
        region: &str,
        credentials: &AwsCredentials,
        operation: &'static str,
        body: impl Into<Bytes>,
    ) -> Self {
        Self::as_caller(port, region, signer(credentials.clone()), operation, body)
    }

    /// Like [`Call::to_port`], for credentials that may be those of a session.
    pub fn as_caller(
        port: u16,
        region: &str,
        caller: Credentials,
        operation: &'static str,
        body: impl Into<Bytes>,
    ) -> Self {
        Self {
            operation: Some(operation),
            ..Self::to_sts(port, region, caller, body)
        }
    }

    /// Creates a request for the STS operation that `form` names.
    pub fn to_sts(port: u16, region: &str, caller: Credentials, form: impl Into<Bytes>) -> Self {
        Self {
            host: format!("{SERVER_NAME}:{port}"),
            region: region.to_owned(),
            identity: caller.into(),
            operation: None,
            body: form.into(),
        }
    }

    /// Signs the request with the current time.
    ///
    /// # Errors
    /// Fails if the request cannot be built or signed.
    pub fn sign(&self) -> anyhow::Result<Signed> {
        let uri = format!("https://{}/", self.host);
        let request = Request::post(&uri).header("host", &self.host);
        let (service, request) = match self.operation {
            Some(operation) => (
                "kms",
                request
                    .header("content-type", "application/x-amz-json-1.1")
                    .header("x-amz-target", format!("TrentService.{operation}")),
            ),
            None => (
                "sts",
                request.header("content-type", "application/x-www-form-urlencoded"),
            ),
        };
        let mut request = request.body(())?;

        let parameters = SigningParams::builder()
            .identity(&self.identity)
            .region(&self.region)
            .name(service)
            .time(SystemTime::now())
            .settings(SigningSettings::default())
            .build()?
            .into();
        let headers = request.headers().iter();
        let headers = headers.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let signable = SignableRequest::new("POST", &uri, headers, SignableBody::Bytes(&self.body))?;
        let (instructions, _) = sign(signable, &parameters)?.into_parts();
        instructions.apply_to_request_http1x(&mut request);
        Ok(Signed {
            headers: request.into_parts().0.headers,
            body: self.body.clone(),
        })
    }
}

impl Signed {
    /// Creates a form-encoded request without a signature.
    pub fn unsigned_form(form: String) -> Self {
        let headers = [
            (HOST, SERVER_NAME),
            (CONTENT_TYPE, "application/x-www-form-urlencoded"),
        ];
        Self {
            headers: headers
                .into_iter()
                .map(|(name, value)| (name, HeaderValue::from_static(value)))
                .collect(),
            body: form.into(),
        }
    }

    /// The request's headers.
    pub fn headers(&self) -> &HeaderMap {
        &self.headers
    }

    /// Serializes the request for HTTP/1.1.
    pub fn serialize(&self) -> Bytes {
        let mut bytes = self.head(&format!("content-length: {}\r\n", self.body.len()));
        bytes.extend_from_slice(&self.body);
        bytes.into()
    }

    /// Serializes the request line and the headers, followed by the header lines in `more`.
    pub fn head(&self, more: &str) -> Vec<u8> {
        let mut text = b"POST / HTTP/1.1\r\n".to_vec();
        for (name, value) in &self.headers {
            text.extend_from_slice(name.as_str().as_bytes());
            text.extend_from_slice(b": ");
            text.extend_from_slice(value.as_bytes());
            text.extend_from_slice(b"\r\n");
        }
        text.extend_from_slice(more.as_bytes());
        text.extend_from_slice(b"\r\n");
        text
    }

    fn request(&self) -> anyhow::Result<Request<Full<Bytes>>> {
        let mut request = Request::post("/").body(Full::new(self.body.clone()))?;
        request.headers_mut().clone_from(&self.headers);
        Ok(request)
    }

    /// Builds the request for HTTP/2, which carries the host in the URI instead of a header.
    fn request_http2(&self) -> anyhow::Result<Request<Full<Bytes>>> {
        let mut request = self.request()?;
        let host = request
            .headers_mut()
            .remove(HOST)
            .context("the request has no Host header")?;
        *request.uri_mut() = format!("https://{}/", host.to_str()?).parse()?;
        Ok(request)
    }
}

enum Connection {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl Connection {
    fn is_closed(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_closed(),
            Self::Http2(sender) => sender.is_closed(),
        }
    }

    async fn send(&mut self, signed: &Signed) -> anyhow::Result<Response<Incoming>> {
        Ok(match self {
            Self::Http1(sender) => {
                sender.ready().await?;
                sender.send_request(signed.request()?).await?
            }
            Self::Http2(sender) => sender.send_request(signed.request_http2()?).await?,
        })
    }
}

/// Callers of one server, each with a connection of its own.
#[derive(Clone)]
pub struct Callers {
    target: Target,
    connections: Arc<Vec<Mutex<Option<Connection>>>>,
}

impl Callers {
    /// Creates `count` callers. Each connects on its first request and reconnects if its connection has
    /// closed.
    pub fn new(target: &Target, count: usize) -> Self {
        Self {
            target: target.clone(),
            connections: Arc::new((0..count).map(|_| Mutex::new(None)).collect()),
        }
    }

    /// The server that the callers connect to.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Runs `call` in a closed loop on all callers. With [`Signing::EachCall`], latencies include signing.
    ///
    /// # Errors
    /// Fails if a caller panics or the request cannot be signed.
    pub async fn closed(
        &self,
        call: &Call,
        signing: Signing,
        duration: Duration,
    ) -> anyhow::Result<LoadResult> {
        let signed_once = match signing {
            Signing::Once => Some(call.sign()?),
            Signing::EachCall => None,
        };
        let (callers, requests) = (self.clone(), Arc::new((call.clone(), signed_once)));
        closed_loop(self.connections.len(), duration, move |caller, _| {
            let (callers, requests) = (callers.clone(), Arc::clone(&requests));
            async move {
                let (call, signed_once) = &*requests;
                let answered = match signed_once {
                    Some(signed) => callers.call(caller, signed).await,
                    None => match call.sign() {
                        Ok(signed) => callers.call(caller, &signed).await,
                        Err(error) => Err(error),
                    },
                };
                match answered {
                    Ok((StatusCode::OK, _)) => Ok(()),
                    Ok((status, body)) => Err(format!("{status} {}", String::from_utf8_lossy(&body))),
                    Err(error) => Err(format!("{error:#}")),
                }
            }
        })
        .await
    }

    /// Sends one request on the connection of `caller`.
    ///
    /// # Errors
    /// Fails if the connection fails.
    pub async fn call(&self, caller: usize, request: &Signed) -> anyhow::Result<(StatusCode, Bytes)> {
        let place = self.connections.get(caller).context("there is no such caller")?;
        let mut place = place.lock().await;
        let mut connection = match place.take() {
            Some(kept) if !kept.is_closed() => kept,
            _ => self.connect().await?,
        };
        let response = connection.send(request).await?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        // Reuse the connection only after a complete response.
        *place = Some(connection);
        Ok((status, body))
    }

    async fn connect(&self) -> anyhow::Result<Connection> {
        let stream = self.target.connect().await?;
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        let stream = TokioIo::new(stream);
        // The connection task ends when its sender is dropped. Any other error is reported through the
        // sender.
        if is_http2 {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            tokio::spawn(connection);
            return Ok(Connection::Http2(sender));
        }
        let (sender, connection) = http1::handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Connection::Http1(sender))
    }
}
