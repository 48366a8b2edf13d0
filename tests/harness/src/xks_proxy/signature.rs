//! Verifies a request's SigV4 signature, following appendix A of the XKS proxy API specification.

use super::http::Request;
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use std::collections::BTreeMap;

/// Returns `None` unless one of the credentials has signed the request.
pub(super) fn verify(request: &Request, credentials: &BTreeMap<String, String>) -> Option<()> {
    let header = |name: &str| request.headers.get(name);
    let rest = header("authorization")?.strip_prefix("AWS4-HMAC-SHA256 Credential=")?;
    let (credential, signature) = rest.split_once(", SignedHeaders=host;x-amz-date, Signature=")?;
    let (access_key_id, scope) = credential.split_once('/')?;
    let (host, time) = (header("host")?, header("x-amz-date")?);
    scope
        .strip_prefix(time.get(..8)?)?
        .strip_suffix("/kms-xks-proxy/aws4_request")?;

    let (path, body) = (&request.path, hex(digest(&SHA256, &request.body).as_ref()));
    let canonical = format!("POST\n{path}\n\nhost:{host}\nx-amz-date:{time}\n\nhost;x-amz-date\n{body}");
    let signed = format!(
        "AWS4-HMAC-SHA256\n{time}\n{scope}\n{}",
        hex(digest(&SHA256, canonical.as_bytes()).as_ref())
    );
    let secret = format!("AWS4{}", credentials.get(access_key_id)?).into_bytes();
    let expected = scope
        .split('/')
        .chain([signed.as_str()])
        .fold(secret, |key, part| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes())
                .as_ref()
                .to_vec()
        });
    (hex(&expected) == signature).then_some(())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
