//! A minimal KMS, IAM and STS client that signs requests at the time of a released store instead of the real time.

use crate::aws_profiles::AwsCredentials;
use crate::cluster::{Cluster, Endpoint};
use anyhow::{Context, ensure};
pub use aws_credential_types::Credentials;
use aws_sigv4::http_request::{PayloadChecksumKind, SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use http::Request;
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde_json::Value;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const CONTINUE: &str = "HTTP/1.1 100 Continue\r\n\r\n";

/// A call whose body has not been sent. The node waits for it for `limits.http_body_ms_max`.
pub struct BegunCall {
    socket: TcpStream,
    body: String,
}

impl BegunCall {
    /// Sends the body, and returns the response or the error.
    pub async fn finish(mut self) -> anyhow::Result<Value> {
        self.socket.write_all(self.body.as_bytes()).await?;

        let mut response = String::new();
        self.socket.read_to_string(&mut response).await?;
        let (_, body) = response.split_once("\r\n\r\n").context("no response")?;
        parse_response(body)
    }
}

/// A client of one region.
pub struct AwsClient {
    host: String,
    region: String,
    clock_offset_ms: i64,
    /// The connector, and the name in the server's certificate.
    tls: Option<(TlsConnector, &'static str)>,
}

impl AwsClient {
    pub fn new(cluster: &Cluster, region: &str, clock_offset_ms: i64) -> anyhow::Result<Self> {
        let node = cluster.nodes_of(region).pop().context("the region has no node")?;
        Ok(Self {
            host: format!("127.0.0.1:{}", cluster.port(&node, Endpoint::Http)),
            region: region.to_owned(),
            clock_offset_ms,
            tls: None,
        })
    }

    /// A client of the node at this port, which signs for `region`.
    pub fn at_port(port: u16, region: &str) -> Self {
        Self {
            host: format!("127.0.0.1:{port}"),
            region: region.to_owned(),
            clock_offset_ms: 0,
            tls: None,
        }
    }

    /// Connects with TLS, to a server whose certificate for `localhost` is from `ca`.
    pub fn with_tls(self, ca: &Path) -> anyhow::Result<Self> {
        self.with_tls_for("localhost", ca)
    }

    /// Like [`Self::with_tls`], for a certificate with another name.
    pub fn with_tls_for(self, name: &'static str, ca: &Path) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(ca)?)?;
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self {
            tls: Some((Arc::new(config).into(), name)),
            ..self
        })
    }

    /// Signs for another region than the one that receives the requests.
    pub fn signing_for(self, region: &str) -> Self {
        Self {
            region: region.to_owned(),
            ..self
        }
    }

    pub fn region(&self) -> &str {
        &self.region
    }

    /// The time on the nodes' clocks.
    pub fn now(&self) -> SystemTime {
        let offset = Duration::from_millis(self.clock_offset_ms.unsigned_abs());
        if self.clock_offset_ms < 0 {
            SystemTime::now() - offset
        } else {
            SystemTime::now() + offset
        }
    }

    /// Calls a KMS operation and returns its response or its error.
    pub async fn kms(&self, caller: &Credentials, operation: &str, body: &Value) -> anyhow::Result<Value> {
        self.json(caller, "kms", &format!("TrentService.{operation}"), body)
            .await
    }

    /// Sends only the head of a KMS call, without TLS. Returns when the node asks for the body, which it does
    /// after it has looked up the caller's credentials.
    pub async fn begin_kms(
        &self,
        caller: &Credentials,
        operation: &str,
        body: &Value,
    ) -> anyhow::Result<BegunCall> {
        let mut request = self
            .post()
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("TrentService.{operation}"))
            .body(body.to_string())?;
        self.sign(&mut request, caller, "kms")?;

        let mut head = "POST / HTTP/1.1\r\nconnection: close\r\nexpect: 100-continue\r\n".to_owned();
        for (name, value) in request.headers() {
            head += &format!("{name}: {}\r\n", value.to_str()?);
        }
        let body = request.into_body();
        head += &format!("content-length: {}\r\n\r\n", body.len());

        let mut socket = TcpStream::connect(&self.host).await?;
        socket.write_all(head.as_bytes()).await?;
        let mut interim = [0; CONTINUE.len()];
        socket.read_exact(&mut interim).await?;
        let interim = String::from_utf8_lossy(&interim);
        ensure!(interim == CONTINUE, "{operation} got {interim}");
        Ok(BegunCall { socket, body })
    }

    /// Calls CloudTrail's LookupEvents and returns its response or its error.
    pub async fn lookup_events(&self, caller: &Credentials, body: &Value) -> anyhow::Result<Value> {
        self.json(caller, "cloudtrail", "CloudTrail_20131101.LookupEvents", body)
            .await
    }

    async fn json(
        &self,
        caller: &Credentials,
        service: &str,
        target: &str,
        body: &Value,
    ) -> anyhow::Result<Value> {
        let headers = [
            ("content-type", "application/x-amz-json-1.1"),
            ("x-amz-target", target),
        ];
        parse_response(&self.raw(caller, service, &headers, &body.to_string()).await?)
    }

    /// Signs and sends any body with these headers, and returns the body of the response.
    pub async fn raw(
        &self,
        caller: &Credentials,
        service: &str,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> anyhow::Result<String> {
        let mut request = self.post().body(body.to_owned())?;
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse()?);
        }
        self.sign(&mut request, caller, service)?;
        self.send(request).await
    }

    /// Calls an STS action that starts a session, and returns the session's credentials.
    pub async fn sts(
        &self,
        caller: Option<&Credentials>,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> anyhow::Result<Credentials> {
        let xml = self
            .query(caller, ("sts", "2011-06-15"), action, parameters)
            .await?;
        let element = |name| xml_element(&xml, name).with_context(|| action.to_owned());
        let (id, secret) = (element("AccessKeyId")?, element("SecretAccessKey")?);
        Ok(Credentials::from_keys(id, secret, Some(element("SessionToken")?)))
    }

    /// Calls an IAM action, and returns the XML of its response. Fails if that is an error.
    pub async fn iam(
        &self,
        caller: &Credentials,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        let xml = self
            .query(Some(caller), ("iam", "2010-05-08"), action, parameters)
            .await?;
        ensure!(xml.contains(&format!("<{action}Response")), "{action}: {xml}");
        Ok(xml)
    }

    async fn query(
        &self,
        caller: Option<&Credentials>,
        (service, version): (&str, &str),
        action: &str,
        parameters: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", action), ("Version", version)])
            .extend_pairs(parameters)
            .finish();
        let request = self
            .post()
            .header("content-type", "application/x-www-form-urlencoded");
        let mut request = request.body(form)?;
        if let Some(caller) = caller {
            self.sign(&mut request, caller, service)?;
        }
        self.send(request).await
    }

    /// The head of a request to an object store, in the form that ActForCaller accepts. It is not sent.
    pub fn signed_s3_request(&self, caller: &Credentials) -> anyhow::Result<String> {
        let mut request = self.post().body(String::new())?;
        self.sign(&mut request, caller, "s3")?;
        let mut head = "POST /\n".to_owned();
        for (name, value) in request.headers() {
            head += &format!("{name}: {}\n", value.to_str()?);
        }
        Ok(head)
    }

    /// The request id keeps equal requests from being refused as replays.
    fn post(&self) -> http::request::Builder {
        let id = uuid::Uuid::new_v4().to_string();
        Request::post("/")
            .header("host", &self.host)
            .header("amz-sdk-invocation-id", id)
    }

    fn sign(&self, request: &mut Request<String>, caller: &Credentials, service: &str) -> anyhow::Result<()> {
        let identity = caller.clone().into();
        let mut settings = SigningSettings::default();
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name(service)
            .time(self.now())
            .settings(settings)
            .build()?;
        let headers = request.headers().iter();
        let headers = headers.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let body = SignableBody::Bytes(request.body().as_bytes());
        let signable = SignableRequest::new("POST", format!("http://{}/", self.host), headers, body)?;
        let (instructions, _) = sign(signable, &parameters.into())?.into_parts();
        instructions.apply_to_request_http1x(request);
        Ok(())
    }

    async fn send(&self, request: Request<String>) -> anyhow::Result<String> {
        let socket = TcpStream::connect(&self.host).await?;
        socket.set_nodelay(true)?;
        match &self.tls {
            Some((tls, name)) => {
                exchange(Box::pin(tls.connect((*name).try_into()?, socket)).await?, request).await
            }
            None => exchange(socket, request).await,
        }
    }
}

/// Returns the text of the first element with this name.
pub fn xml_element(xml: &str, name: &str) -> anyhow::Result<String> {
    let rest = xml.split_once(&format!("<{name}>")).map(|(_, rest)| rest);
    let text = rest.and_then(|rest| rest.split('<').next()).map(str::to_owned);
    text.with_context(|| format!("the response has no {name}: {xml}"))
}

fn parse_response(body: &str) -> anyhow::Result<Value> {
    if body.is_empty() {
        return Ok(serde_json::json!({}));
    }
    Ok(serde_json::from_str(body)?)
}

fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<String>,
) -> impl Future<Output = anyhow::Result<String>> {
    // A TLS stream is large, and would enlarge the future of every caller.
    Box::pin(async {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let body = sender.send_request(request).await?.into_body().collect().await?;
        Ok(String::from_utf8(body.to_bytes().into())?)
    })
}

pub fn signer(credentials: AwsCredentials) -> Credentials {
    Credentials::from_keys(credentials.access_key_id, credentials.secret_access_key, None)
}
