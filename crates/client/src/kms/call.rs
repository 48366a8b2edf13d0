//! One signed call to the JSON API of a KMS.

use super::{KmsSettings, QUOTED_CHARACTERS_MAX};
use crate::{Authorities, Client, Endpoint, Error, HttpError, Result, read_aws_credentials};
use aws_smithy_runtime_api::client::identity::Identity;
use bytes::Bytes;
use http::{Request, StatusCode, Uri};
use kms_text::printable;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

/// The time limit of a call, including connecting.
const TIMEOUT: Duration = Duration::from_secs(10);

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

pub(super) async fn send<T: DeserializeOwned>(
    settings: &KmsSettings,
    operation: &str,
    input: &impl Serialize,
) -> Result<T> {
    let url = settings.url().map_err(Error::Invalid)?;
    let server = url.authority().map_or("", |authority| authority.as_str());
    let failed = |problem: &str| {
        let problem = printable(problem, QUOTED_CHARACTERS_MAX);
        Error::Call(format!("{operation} at {server}: {problem}"))
    };
    let broken = |error: HttpError| match error {
        HttpError::ConnectTimeout | HttpError::Timeout => {
            failed(&format!("timed out after {} s", TIMEOUT.as_secs()))
        }
        _ => failed(&error.to_string()),
    };

    let (identity, client) = read_files(settings, &url)?;
    let request = signed_request(&url, &settings.region, &identity, operation, input)
        .map_err(|error| failed(&error.to_string()))?;
    let response = client
        .send(request, Instant::now() + TIMEOUT)
        .await
        .map_err(broken)?;
    let response = response.read(BODY_BYTES_MAX).await.map_err(broken)?;
    let status = response.status();
    let body = Zeroizing::new(Vec::<u8>::from(response.into_body()));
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
pub(super) fn read_files(settings: &KmsSettings, url: &Uri) -> Result<(Identity, Client)> {
    let identity = read_aws_credentials(&settings.credentials_file, settings.profile.as_deref())?.into();
    let endpoint = Endpoint::from_url(url, || {
        let authorities = Authorities::read(settings.ca.as_deref())?;
        Ok(authorities.tls("`ca`")?.with_no_client_auth())
    })?;
    Ok((identity, Client::new(endpoint)))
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
    let mut body = Zeroizing::new(Vec::with_capacity(BODY_BYTES_MAX));
    serde_json::to_writer(&mut *body, input)?;
    let target = format!("TrentService.{operation}");
    let headers = [
        ("content-type", "application/x-amz-json-1.1"),
        ("x-amz-target", target.as_str()),
    ];
    crate::signed_post(url, (region, "kms"), identity, &headers, Bytes::from_owner(body))
}
