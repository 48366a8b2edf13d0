//! `kmsd dev --any-credentials`: an HTTP proxy that behaves as applications expect of an emulator.
//!
//! It signs requests with credentials such as `test` again, sends them to the region that they name, and serves
//! LocalStack's tags and health check. The nodes therefore have no exception for any of this. Requests with an access
//! key that Concord may have issued pass unchanged, so that policies can still be tested.

mod custom_key;
mod responses;
mod scope;

use super::fixed_key::FixedAccessKey;
use crate::cluster::Cluster;
use anyhow::{Context, anyhow};
use custom_key::CustomKey;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use kms_client::{Client, Credentials, Endpoint, PoolLimits, signed_post};
use scope::Scope;
use std::collections::BTreeMap;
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

const HEALTH_PATH: &str = "/_localstack/health";
const TARGET: &str = "x-amz-target";
const JSON: &str = "application/x-amz-json-1.1";
const FORM: &str = "application/x-www-form-urlencoded";

/// The headers that a request keeps when it is signed again.
const KEPT_HEADERS: [&str; 6] = [
    "accept",
    "amz-sdk-invocation-id",
    "aws-sdk-invocation-id",
    "content-type",
    "user-agent",
    TARGET,
];

/// The proxy at one region's port.
pub(super) struct SigningProxy {
    cluster: Cluster,
    region: String,
    /// The node of each region.
    nodes: BTreeMap<String, Node>,
    credentials: Credentials,
}

/// A node's listener for AWS clients.
struct Node {
    url: Uri,
    client: Client,
}

impl Node {
    fn new(cluster: &Cluster, region: &str) -> anyhow::Result<Self> {
        let url: Uri = cluster
            .http_endpoint(region)
            .context("the region has no node")?
            .parse()?;
        let endpoint = Endpoint::from_url(&url, || {
            Err(kms_client::Error::Invalid("the node has no TLS".into()))
        })?;
        Ok(Self {
            url,
            client: Client::with_pool(Arc::new(endpoint), POOL),
        })
    }

    async fn send(&self, request: Request<Bytes>) -> anyhow::Result<Response<Bytes>> {
        let response = self.client.send(request, Instant::now() + TIMEOUT).await?;
        Ok(response.read(BODY_BYTES_MAX).await?)
    }
}

impl SigningProxy {
    pub(super) fn new(cluster: &Cluster, region: &str, key: &FixedAccessKey) -> anyhow::Result<Arc<Self>> {
        let mut nodes = BTreeMap::new();
        for region in cluster.regions() {
            nodes.insert(region.clone(), Node::new(cluster, region)?);
        }

        Ok(Arc::new(Self {
            cluster: cluster.clone(),
            region: region.to_owned(),
            nodes,
            credentials: Credentials::from_keys(&key.id, &key.secret, None),
        }))
    }

    pub(super) async fn serve(self: Arc<Self>, client: TcpStream) -> anyhow::Result<()> {
        client.set_nodelay(true)?;
        let proxy = &self;
        let respond = service_fn(|request| async move {
            let response = Box::pin(proxy.respond(request)).await;
            let response = response.unwrap_or_else(|error| responses::bad_gateway(&error));
            Ok::<_, Infallible>(response.map(Full::new))
        });
        Ok(http1::Builder::new()
            .serve_connection(TokioIo::new(client), respond)
            .await?)
    }

    async fn respond(&self, request: Request<Incoming>) -> anyhow::Result<Response<Bytes>> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| anyhow!(error))?
            .to_bytes();

        if head.uri.path().trim_end_matches('/') == HEALTH_PATH {
            return Ok(responses::health(self.is_serving().await));
        }

        let Some(scope) = Scope::of(&head.headers) else {
            return self
                .node(&self.region)?
                .send(Request::from_parts(head, body))
                .await;
        };
        if !self.nodes.contains_key(&scope.region) && !scope.is_global() {
            return Ok(responses::unknown_region(&scope, self.cluster.regions()));
        }

        let account = &self.cluster.plan().account;
        if scope.chosen_account().is_some_and(|chosen| chosen != account) {
            return Ok(responses::unknown_account(&scope, account));
        }

        let acts_as_fixed_key =
            scope.has_made_up_key() || scope.access_key_id == self.credentials.access_key_id();
        match CustomKey::requested_by(&head.headers, &body) {
            Some(key) if acts_as_fixed_key => Box::pin(self.create_custom_key(&scope, key)).await,
            Some(_) => Ok(responses::invalid(custom_key::NEEDS_FIXED_KEY)),
            None if acts_as_fixed_key => self.sign_again(&scope, head, body).await,
            None => {
                self.node(&self.region)?
                    .send(Request::from_parts(head, body))
                    .await
            }
        }
    }

    /// Returns a region's node. For the global scope of a region that does not run, that is this port's node.
    fn node(&self, region: &str) -> anyhow::Result<&Node> {
        let node = self.nodes.get(region).or(self.nodes.get(&self.region));
        node.context("the region has no node")
    }

    /// Whether every region serves a call of the fixed key.
    async fn is_serving(&self) -> bool {
        for region in self.cluster.regions() {
            let response = self
                .call_kms(region, "ListAliases", r#"{"Limit":1}"#.to_owned())
                .await;
            if !response.is_ok_and(|response| !response.status().is_server_error()) {
                return false;
            }
        }
        true
    }

    /// Creates the key, and responds as CreateKey does.
    async fn create_custom_key(&self, scope: &Scope, key: CustomKey) -> anyhow::Result<Response<Bytes>> {
        let key_id = match key.create(&self.cluster, &scope.region).await {
            Ok(key_id) => key_id,
            Err(error) => {
                return Ok(responses::invalid(&format!(
                    "{}: {error:#}",
                    custom_key::NOT_CREATED
                )));
            }
        };

        // The response of DescribeKey has the same form.
        let request = serde_json::json!({ "KeyId": key_id }).to_string();
        let response = self.call_kms(&scope.region, "DescribeKey", request).await?;
        if response.status() == StatusCode::OK
            && let Some(conflict) = key.conflict_with(response.body())
        {
            let text = format!("{}: {key_id} already names {conflict}", custom_key::NOT_CREATED);
            return Ok(responses::invalid(&text));
        }
        Ok(response)
    }

    async fn sign_again(
        &self,
        scope: &Scope,
        mut head: Parts,
        mut body: Bytes,
    ) -> anyhow::Result<Response<Bytes>> {
        // The new request is a POST without a query string, so the parameters of STS and IAM move to its body.
        if let Some(query) = head.uri.query().filter(|query| !query.is_empty())
            && scope.uses_query_protocol()
        {
            body = [query.as_bytes(), b"&", &body].concat().into();
            head.headers.insert(CONTENT_TYPE, HeaderValue::from_static(FORM));
        }

        let headers = kept_headers(&head.headers);
        self.send_signed(&scope.region, &scope.service, &headers, body)
            .await
    }

    async fn call_kms(&self, region: &str, operation: &str, body: String) -> anyhow::Result<Response<Bytes>> {
        let target = format!("TrentService.{operation}");
        let headers = [("content-type", JSON), (TARGET, target.as_str())];
        self.send_signed(region, "kms", &headers, body.into()).await
    }

    /// Signs a request with the fixed key, and sends it to the region's node.
    async fn send_signed(
        &self,
        region: &str,
        service: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> anyhow::Result<Response<Bytes>> {
        let node = self.node(region)?;
        let identity = self.credentials.clone().into();
        let request = signed_post(&node.url, (region, service), &identity, headers, body)
            .map_err(|error| anyhow!(error))?;
        node.send(request).await
    }
}

fn kept_headers(headers: &HeaderMap) -> Vec<(&str, &str)> {
    KEPT_HEADERS
        .into_iter()
        .filter_map(|name| Some((name, headers.get(name)?.to_str().ok()?)))
        .collect()
}
