//! Signs requests with AWS Signature Version 4.

use aws_lc_rs::digest::{SHA256, digest};
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_runtime_api::client::identity::Identity;
use bytes::Bytes;
use http::{Request, Uri};
use std::time::SystemTime;

/// Builds a POST to the root of `url`, and signs it with all its headers.
///
/// # Errors
/// If a header or a credential has invalid characters.
pub fn signed_post(
    url: &Uri,
    (region, service): (&str, &str),
    identity: &Identity,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<Request<Bytes>, Box<dyn std::error::Error + Send + Sync>> {
    let headers = [
        &[("host", url.authority().map_or("", |authority| authority.as_str()))],
        headers,
    ]
    .concat();
    // The signer logs what it is given at trace level, so it gets only the body's digest.
    let body_digest =
        SignableBody::Precomputed(base16ct::lower::encode_string(digest(&SHA256, &body).as_ref()));
    let signable = SignableRequest::new("POST", url.to_string(), headers.iter().copied(), body_digest)?;
    let parameters = SigningParams::builder()
        .identity(identity)
        .region(region)
        .name(service)
        .time(SystemTime::now())
        .settings(SigningSettings::default())
        .build()?;
    let (signature, _) = sign(signable, &parameters.into())?.into_parts();

    let mut request = Request::post("/");
    for (name, value) in headers.into_iter().chain(signature.headers()) {
        request = request.header(name, value);
    }
    Ok(request.body(body)?)
}
