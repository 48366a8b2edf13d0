//! Signed calls to the JSON API of a KMS.

use super::{QUOTED_CHARACTERS_MAX, kms_url};
use crate::{Authorities, Client, Credentials, Endpoint, Error, HttpError, PoolLimits, Result};
use aws_smithy_runtime_api::client::identity::Identity;
use bytes::Bytes;
use http::{Request, StatusCode, Uri};
use kms_text::printable;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

/// The capacity for a request. A buffer that grew would leave copies of a plaintext in memory.
const REQUEST_BYTES: usize = 32 << 10;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const EXCEPTION_CHARACTERS_MAX: usize = 64;
const POOL: PoolLimits = PoolLimits {
    connections_max: 32,
    idle_max: Duration::from_secs(30),
};

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorResponse {
    #[serde(rename = "__type")]
    exception: String,
    message: Option<String>,
    /// Servers use either spelling, and moto uses both at once.
    #[serde(rename = "Message")]
    capitalized_message: Option<String>,
}

/// The JSON API of a KMS at one endpoint. It reuses connections, so its calls must be safe to repeat.
pub struct KmsApi {
    url: Uri,
    region: String,
    client: Client,
}

impl KmsApi {
    /// Checks the settings and reads the CA, without connecting. The default endpoint is AWS KMS.
    ///
    /// # Errors
    /// If a setting is invalid, or the CA is unusable.
    pub fn new(region: &str, endpoint: Option<&str>, ca: Option<&Path>) -> Result<Self> {
        let url = kms_url(region, endpoint, ca).map_err(Error::Invalid)?;
        let endpoint = Endpoint::from_url(&url, || {
            Ok(Authorities::read(ca)?.tls("`ca`")?.with_no_client_auth())
        })?;
        Ok(Self {
            url,
            region: region.to_owned(),
            client: Client::with_pool(Arc::new(endpoint), POOL),
        })
    }

    /// Makes one call. `timeout` includes connecting.
    ///
    /// # Errors
    /// [`Error::Rejected`] for an exception, and [`Error::Call`] for any other failure.
    pub async fn call<T: DeserializeOwned>(
        &self,
        credentials: Credentials,
        operation: &str,
        input: &impl Serialize,
        timeout: Duration,
    ) -> Result<T> {
        let server = self.url.authority().map_or("", |authority| authority.as_str());
        let describe = |problem: &str| {
            format!(
                "{operation} at {server}: {}",
                printable(problem, QUOTED_CHARACTERS_MAX)
            )
        };
        let broken = |error: HttpError| {
            Error::Call(describe(&match error {
                HttpError::ConnectTimeout | HttpError::Timeout => {
                    format!("timed out after {} s", timeout.as_secs())
                }
                _ => error.to_string(),
            }))
        };

        let request = signed_request(&self.url, &self.region, &credentials.into(), operation, input)
            .map_err(|error| Error::Call(describe(&error.to_string())))?;
        let response = self
            .client
            .send(request, Instant::now() + timeout)
            .await
            .map_err(broken)?;
        let response = response.read(RESPONSE_BYTES_MAX).await.map_err(broken)?;

        let status = response.status();
        let body = Zeroizing::new(Vec::<u8>::from(response.into_body()));
        if status == StatusCode::OK {
            return serde_json::from_slice(&body).map_err(|_| malformed(operation));
        }

        let error: ErrorResponse = serde_json::from_slice(&body).unwrap_or_default();
        let message = error.capitalized_message.or(error.message);
        Err(match error.exception.rsplit('#').next() {
            None | Some("") => Error::Call(describe(&format!("HTTP status {status}"))),
            Some(exception) => Error::Rejected {
                is_temporary: status.is_server_error() || exception.starts_with("Throttling"),
                exception: printable(exception, EXCEPTION_CHARACTERS_MAX),
                text: describe(&format!("{exception}: {}", message.unwrap_or_default())),
            },
        })
    }
}

/// Returns the error for a response that cannot be parsed. It quotes nothing, because that could be the key.
pub(super) fn malformed(operation: &str) -> Error {
    Error::Call(format!(
        "the response to {operation} is malformed; is the endpoint a KMS?"
    ))
}

fn signed_request(
    url: &Uri,
    region: &str,
    identity: &Identity,
    operation: &str,
    input: &impl Serialize,
) -> Result<Request<Bytes>, Failure> {
    let mut body = Zeroizing::new(Vec::with_capacity(REQUEST_BYTES));
    serde_json::to_writer(&mut *body, input)?;
    let target = format!("TrentService.{operation}");
    let headers = [
        ("content-type", "application/x-amz-json-1.1"),
        ("x-amz-target", target.as_str()),
    ];
    crate::signed_post(url, (region, "kms"), identity, &headers, Bytes::from_owner(body))
}
