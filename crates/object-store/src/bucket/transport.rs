//! Sends the client library's HTTP requests.
//!
//! The library's own transport obeys proxy variables, follows redirects and reads responses of any size. This
//! one does none of that. It reports every failure, including an error response, as this crate's [`Error`].

use crate::error::{element, printable};
use crate::location::check_name;
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt;
use kms_client::{Client, Endpoint, HttpError, PoolLimits};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpError as LibraryError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The size limit of a response that is not an object. A page of 1,000 keys of the greatest length fits.
const BODY_BYTES_MAX: u64 = 4 << 20;

/// The size limit of an error response. The body of a longer one is ignored.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// The pauses before the second and the third attempt of a request.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(700)];

/// Amazon S3 closes an unused connection after about 20 seconds.
const POOL_LIMITS: PoolLimits = PoolLimits {
    connections_max: 8,
    idle_max: Duration::from_secs(15),
};

/// A request extension that sets the size limit of the response.
#[derive(Clone, Copy)]
pub(super) struct BodyBytesMax(pub(super) u64);

/// An HTTP/1.1 client with a time limit for each request, including its retries.
#[derive(Clone)]
pub(super) struct Transport {
    client: Arc<Client>,
    timeout: Duration,
}

impl Transport {
    pub(super) fn new(endpoint: Endpoint, timeout: Duration) -> Self {
        let client = Arc::new(Client::with_pool(Arc::new(endpoint), POOL_LIMITS));
        Self { client, timeout }
    }

    /// Sends a request, and repeats it after a failure that may be brief. Every request of this crate is safe
    /// to repeat.
    async fn send(&self, request: Request<Bytes>) -> Result<HttpResponse> {
        let deadline = Instant::now() + self.timeout;
        for pause in RETRY_PAUSES {
            match self.attempt(request.clone(), deadline).await {
                Err(error) if error.kind() == ErrorKind::Unreachable && Instant::now() + pause < deadline => {
                    tokio::time::sleep(pause).await;
                }
                result => return result,
            }
        }
        self.attempt(request, deadline).await
    }

    async fn attempt(&self, request: Request<Bytes>, deadline: Instant) -> Result<HttpResponse> {
        let limit = request.extensions().get::<BodyBytesMax>();
        let bytes_max = limit.map_or(BODY_BYTES_MAX, |limit| limit.0);
        let token = request.headers().get("x-amz-security-token").cloned();
        let is_listing = request
            .uri()
            .query()
            .is_some_and(|query| query.contains("list-type="));
        let is_post = request.method() == http::Method::POST;

        let response = self
            .client
            .send(request, deadline)
            .await
            .map_err(|error| self.describe(&error))?;

        let status = response.head.status;
        let failure = |body: &[u8]| {
            let mut body = String::from_utf8_lossy(body).into_owned();
            if let Some(token) = token.as_ref().and_then(|token| token.to_str().ok()) {
                body = body.replace(token, "(session token)");
            }
            Error::from_response(status.as_u16(), &body)
        };
        if !status.is_success() {
            return Err(match response.read(ERROR_BYTES_MAX).await {
                Ok(response) => failure(&response.into_body()),
                Err(error @ HttpError::Timeout) => self.describe(&error),
                Err(_) => Error::from_response(status.as_u16(), ""),
            });
        }

        let (head, body) = match response
            .read(usize::try_from(bytes_max).unwrap_or(usize::MAX))
            .await
        {
            Ok(response) => response.into_parts(),
            Err(HttpError::TooLarge(_)) => return Err(Error::too_large(bytes_max)),
            Err(error) => return Err(self.describe(&error)),
        };
        // A server sends status 200 before it joins the parts of an upload, which can still fail.
        if is_post && !element(&String::from_utf8_lossy(&body), "Code").is_empty() {
            return Err(failure(&body));
        }

        if is_listing {
            let listing = String::from_utf8_lossy(&body);
            check_listing(&listing)?;
            let listing = without_foreign(&listing, "Contents", "Key");
            let listing = without_foreign(&listing, "CommonPrefixes", "Prefix");
            return Ok(HttpResponse::from_parts(head, listing.into()));
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    /// Describes a request that got no complete response.
    fn describe(&self, error: &HttpError) -> Error {
        let server = self.client.endpoint().address();
        let reason = printable(&error.to_string());
        let mut message = match error {
            HttpError::ConnectTimeout | HttpError::Timeout => {
                format!("{server} did not respond within {} s", self.timeout.as_secs())
            }
            _ => format!("the connection to {server} failed: {reason}"),
        };
        if reason.contains("certificate") {
            message.push_str("; check object_store.ca and the host in object_store.endpoint");
        }
        Error::new(ErrorKind::Unreachable, message)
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

/// Removes each `entry` whose `key` is not a name that this crate could have written. The library rejects a whole
/// listing for one key with a control character or an empty part.
fn without_foreign(listing: &str, entry: &str, key: &str) -> String {
    let [entry_start, key_start] = [entry, key].map(|name| format!("<{name}>"));
    let entry_end = format!("</{entry}>");
    let is_foreign = |content: &str| {
        let name = content
            .split_once(&key_start)
            .and_then(|(_, rest)| rest.split('<').next());
        name.is_some_and(|name| check_name(name.strip_suffix('/').unwrap_or(name)).is_err())
    };

    let mut parts = listing.split(&entry_start);
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(&entry_end) {
            Some((content, rest)) if is_foreign(content) => kept += rest,
            _ => kept.extend([&entry_start, part]),
        }
    }
    kept
}

impl fmt::Debug for Transport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Transport({})", self.client.endpoint().address())
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, LibraryError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        self.send(Request::from_parts(head, body))
            .await
            .map_err(|error| LibraryError::new(HttpErrorKind::Unknown, error))
    }
}

impl object_store::client::HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
