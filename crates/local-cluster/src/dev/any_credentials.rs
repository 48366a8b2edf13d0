//! `kmsd dev --any-credentials`: an HTTP proxy that signs requests with credentials such as `test` again.
//!
//! The node's authentication therefore has no exception. Requests with an access key id of Concord's form pass
//! unchanged, so that policies can still be tested.

use super::fixed_key::{FixedAccessKey, is_access_key_id};
use anyhow::anyhow;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::AUTHORIZATION;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use kms_client::{Client, Credentials, Endpoint, PoolLimits, signed_post};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::Instant;

/// These exceed the node's own limits, so that callers get the node's errors.
const BODY_BYTES_MAX: usize = 32 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);
const POOL: PoolLimits = PoolLimits {
    connections_max: 16,
    idle_max: Duration::from_secs(2),
};
/// The headers that a request keeps when it is signed again.
const KEPT_HEADERS: [&str; 4] = [
    "amz-sdk-invocation-id",
    "content-type",
    "user-agent",
    "x-amz-target",
];

/// The proxy for one node.
pub(super) struct SigningProxy {
    url: Uri,
    node: Client,
    credentials: Credentials,
}

impl SigningProxy {
    pub(super) fn new(node_port: u16, key: &FixedAccessKey) -> anyhow::Result<Arc<Self>> {
        let url: Uri = format!("http://127.0.0.1:{node_port}").parse()?;
        let endpoint = Endpoint::from_url(&url, || {
            Err(kms_client::Error::Invalid("the node has no TLS".into()))
        })?;
        Ok(Arc::new(Self {
            url,
            node: Client::with_pool(Arc::new(endpoint), POOL),
            credentials: Credentials::from_keys(&key.id, &key.secret, None),
        }))
    }

    pub(super) async fn serve(self: Arc<Self>, client: TcpStream) -> anyhow::Result<()> {
        client.set_nodelay(true)?;
        let proxy = &self;
        let respond = service_fn(|request| async move {
            let response = proxy.forward(request).await.unwrap_or_else(|error| {
                let mut response =
                    Response::new(format!("kmsd dev cannot forward the request: {error}\n").into());
                *response.status_mut() = StatusCode::BAD_GATEWAY;
                response
            });
            Ok::<_, Infallible>(response.map(Full::new))
        });
        Ok(http1::Builder::new()
            .serve_connection(TokioIo::new(client), respond)
            .await?)
    }

    async fn forward(&self, request: Request<Incoming>) -> anyhow::Result<Response<Bytes>> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| anyhow!(error))?
            .to_bytes();
        let request = match foreign_scope(&head.headers) {
            Some(scope) => {
                let kept = Vec::from_iter(
                    KEPT_HEADERS
                        .into_iter()
                        .filter_map(|name| Some((name, head.headers.get(name)?.to_str().ok()?))),
                );
                signed_post(&self.url, scope, &self.credentials.clone().into(), &kept, body)
                    .map_err(|error| anyhow!(error))?
            }
            None => Request::from_parts(head, body),
        };
        Ok(self
            .node
            .send(request, Instant::now() + TIMEOUT)
            .await?
            .read(BODY_BYTES_MAX)
            .await?)
    }
}

/// Returns the region and the service of a signature whose access key id Concord cannot have issued.
fn foreign_scope(headers: &HeaderMap) -> Option<(&str, &str)> {
    let (_, rest) = headers
        .get(AUTHORIZATION)?
        .to_str()
        .ok()?
        .split_once("Credential=")?;
    let (credential, _) = rest.split_once("/aws4_request")?;
    let mut parts = credential.rsplitn(4, '/');
    let service = parts.next()?;
    let region = parts.next()?;
    let id = parts.nth(1)?;
    (!is_access_key_id(id, "AKIA") && !is_access_key_id(id, "ASIA")).then_some((region, service))
}
