//! SigV4 signatures of requests. A proxy verifies a request by signing it again.

use std::time::SystemTime;

use aws_lc_rs::digest::{SHA256, digest};
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings};
use aws_sigv4::sign::v4::SigningParams;

use crate::Credential;

/// The service in a signature's credential scope.
pub const SERVICE: &str = "kms-xks-proxy";

/// The parts of a POST request that its signature covers.
pub struct Signable<'a> {
    /// The region of the calling KMS.
    pub region: &'a str,
    /// The time of signing, which becomes the signed header `x-amz-date`.
    pub time: SystemTime,
    /// The path, starting with `/`.
    pub path: &'a str,
    /// The other signed headers, which must include `host`.
    pub headers: &'a [(&'a str, &'a str)],
    /// The JSON body.
    pub body: &'a [u8],
}

/// A request's signature.
pub struct Signature {
    /// The headers to add to the request: `x-amz-date` and `authorization`.
    pub headers: Vec<(&'static str, String)>,
    /// The signature alone, in lower-case hexadecimal.
    pub hex: String,
}

/// The request has no `host` header, or its path or a header is not valid HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the request cannot be signed: it lacks a host, or its path or a header is not valid HTTP")]
pub struct SigningError;

/// Signs a request.
pub fn sign(credential: &Credential, request: &Signable<'_>) -> Result<Signature, SigningError> {
    // Without this header, aws-sigv4 would look for the host in the path and panic.
    let has_host = request
        .headers
        .iter()
        .any(|(name, _)| name.eq_ignore_ascii_case("host"));
    if !has_host {
        return Err(SigningError);
    }

    let id = credential.access_key_id();
    let secret = credential.secret();
    let identity = aws_credential_types::Credentials::from_keys(id, secret, None).into();
    let mut settings = SigningSettings::default();
    settings.excluded_headers = None;
    let parameters = SigningParams::builder()
        .identity(&identity)
        .region(request.region)
        .name(SERVICE)
        .time(request.time)
        .settings(settings)
        .build()
        .map_err(|_| SigningError)?
        .into();

    // aws-sigv4 receives only the digest, because it can be configured to log bodies.
    let body = SignableBody::Precomputed(base16ct::lower::encode_string(
        digest(&SHA256, request.body).as_ref(),
    ));
    let signable = SignableRequest::new("POST", request.path, request.headers.iter().copied(), body)
        .map_err(|_| SigningError)?;
    let (instructions, hex) = aws_sigv4::http_request::sign(signable, &parameters)
        .map_err(|_| SigningError)?
        .into_parts();

    let (headers, _) = instructions.into_parts();
    Ok(Signature {
        headers: headers
            .iter()
            .map(|header| (header.name(), header.value().to_owned()))
            .collect(),
        hex,
    })
}
