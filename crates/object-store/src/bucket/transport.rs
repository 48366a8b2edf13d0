//! Sends the client library's HTTP requests.
//!
//! The library's own transport obeys proxy variables, follows redirects and reads responses of any size. This
//! one does none of that. It reports every failure, including an error response, as this crate's [`Error`].

use crate::error::{causes, element, printable};
use crate::{Error, ErrorKind, Result};
use http::header::{HeaderValue, USER_AGENT};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use std::time::Duration;

/// The size limit of a response that is not an object. A page of 1,000 keys of the greatest length fits.
const BODY_BYTES_MAX: u64 = 4 << 20;

/// The size limit of an error response. The body of a longer one is ignored.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// The pauses before the second and the third attempt of a request.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(700)];

/// How long an unused connection is kept. Amazon S3 closes one after about 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The most unused connections that are kept.
const IDLE_CONNECTIONS_MAX: usize = 8;

/// A request extension that sets the size limit of the response.
#[derive(Clone, Copy)]
pub(super) struct BodyBytesMax(pub(super) u64);

/// An HTTP/1.1 client with a time limit for each request, including its retries.
#[derive(Debug, Clone)]
pub(super) struct Transport {
    client: Client<HttpsConnector<HttpConnector>, HttpRequestBody>,
    timeout: Duration,
}

impl Transport {
    pub(super) fn new(tls: rustls::ClientConfig, timeout: Duration) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        // This is divided among the host's addresses, so that a silent one does not hide the others.
        tcp.set_connect_timeout(Some(timeout / 2));
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(HttpsConnector::from((tcp, tls)));
        Self { client, timeout }
    }

    /// Sends a request, and repeats it after a failure that may be brief. Every request of this crate is safe
    /// to repeat.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse> {
        for pause in RETRY_PAUSES {
            match self.attempt(request.clone()).await {
                Err(error) if error.kind() == ErrorKind::Unreachable => tokio::time::sleep(pause).await,
                result => return result,
            }
        }
        self.attempt(request).await
    }

    async fn attempt(&self, request: HttpRequest) -> Result<HttpResponse> {
        let server = server_of(&request);
        let limit = request.extensions().get::<BodyBytesMax>();
        let bytes_max = limit.map_or(BODY_BYTES_MAX, |limit| limit.0);
        let token = request.headers().get("x-amz-security-token").cloned();
        let is_listing = request
            .uri()
            .query()
            .is_some_and(|query| query.contains("list-type="));
        let is_post = request.method() == http::Method::POST;
        let response = self.client.request(request).await;
        let (head, body) = response.map_err(|error| broken(&server, &error))?.into_parts();
        let failure = |body: &[u8]| {
            let mut body = String::from_utf8_lossy(body).into_owned();
            if let Some(token) = token.as_ref().and_then(|token| token.to_str().ok()) {
                body = body.replace(token, "(session token)");
            }
            Error::from_response(head.status.as_u16(), &body)
        };
        if !head.status.is_success() {
            let body = Limited::new(body, ERROR_BYTES_MAX).collect().await;
            return Err(failure(&body.map(|body| body.to_bytes()).unwrap_or_default()));
        }
        let body = Limited::new(body, usize::try_from(bytes_max).unwrap_or(usize::MAX));
        let body = match body.collect().await {
            Ok(body) => body.to_bytes(),
            Err(error) if error.is::<LengthLimitError>() => return Err(Error::too_large(bytes_max)),
            Err(error) => return Err(broken(&server, &*error)),
        };
        // A server sends status 200 before it joins the parts of an upload, which can still fail.
        if is_post && !element(&String::from_utf8_lossy(&body), "Code").is_empty() {
            return Err(failure(&body));
        }
        if is_listing {
            check_listing(&String::from_utf8_lossy(&body))?;
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// Rejects the responses that the library would mistake for the last page of a listing. It accepts any XML or
/// HTML document, and ignores `IsTruncated`.
fn check_listing(body: &str) -> Result<()> {
    if !body.contains("ListBucketResult") {
        return Err(Error::malformed("it is not a listing"));
    }
    let is_truncated = element(body, "IsTruncated").eq_ignore_ascii_case("true");
    if is_truncated && element(body, "NextContinuationToken").is_empty() {
        return Err(Error::incomplete_listing("sent no continuation token"));
    }
    Ok(())
}

fn server_of(request: &HttpRequest) -> String {
    let authority = request.uri().authority();
    authority.map(ToString::to_string).unwrap_or_default()
}

/// Describes a failed connection by its innermost cause, which is the specific one.
fn broken(server: &str, error: &(dyn std::error::Error + 'static)) -> Error {
    let innermost = causes(error).last().map(ToString::to_string);
    let reason = printable(&innermost.unwrap_or_default());
    let advice = match reason.contains("certificate") {
        true => "; check object_store.ca and the host in object_store.endpoint",
        false => "",
    };
    let message = format!("the connection to {server} failed: {reason}{advice}");
    Error::new(ErrorKind::Unreachable, message)
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let agent = HeaderValue::from_static(concat!("concord-kms/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        let server = server_of(&request);
        let result = tokio::time::timeout(self.timeout, self.send(request)).await;
        let result = result.unwrap_or_else(|_| {
            let message = format!("{server} did not respond within {} s", self.timeout.as_secs());
            Err(Error::new(ErrorKind::Unreachable, message))
        });
        result.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl object_store::client::HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
