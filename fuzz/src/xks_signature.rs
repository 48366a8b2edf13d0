//! Fuzzes the XKS proxy's parser of paths and signatures.

use crate::Seed;
use crate::inputs::text;
use http::Request;
use http::request::Parts;
use kms_xks::messages::Operation;
use kms_xks::proxy::{PresentedSignature, Route, uri_path};
use kms_xks::signing::{Signable, sign};
use kms_xks::{Credential, ErrorName};
use std::time::{Duration, SystemTime};

const REGION: &str = "eu-west-1";
const HOST: &str = "xks.example.com";
const BODY: &str = "{}";
/// The ends of the paths that the seeds are signed for.
const SIGNED: [(&str, &str); 2] = [("health", "/health"), ("encrypt", "/keys/k/encrypt")];

/// Reads the input as a path, header lines, an empty line and a body. Checks that an accepted path is the only
/// spelling of its route, and that a signature verifies only with a path and a body that a seed was signed for.
pub fn xks_signature(bytes: &[u8]) -> bool {
    let Some((request, body)) = text(bytes).and_then(request_of) else {
        return false;
    };
    let Ok(route) = Route::parse(&request.uri) else {
        return false;
    };
    let end = match route.operation {
        Operation::GetHealthStatus => "/health".to_owned(),
        operation => format!("/keys/{}/{}", route.key_id, operation.path_segment()),
    };
    assert_eq!(request.uri.path(), uri_path(&route.prefix) + &end);
    let verified = PresentedSignature::parse(&request, now())
        .and_then(|signature| signature.verify(&credential(), REGION, body.as_bytes()));
    match &verified {
        Ok(()) => assert!(
            route.prefix == [0x5c; 16] && body == BODY && SIGNED.iter().any(|(_, signed)| *signed == end)
        ),
        Err(rejection) => assert_eq!(rejection.name, ErrorName::AuthenticationFailed),
    }
    verified.is_ok()
}

fn request_of(text: &str) -> Option<(Parts, &str)> {
    let (head, body) = text.split_once("\n\n")?;
    let mut lines = head.lines();
    let mut request = Request::post(lines.next()?);
    for line in lines {
        let (name, value) = line.split_once(": ")?;
        request = request.header(name, value);
    }
    Some((request.body(()).ok()?.into_parts().0, body))
}

fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_225_600)
}

fn credential() -> Credential {
    Credential::new("XKSPMZXW6YTBMZXW6YTB", &"s".repeat(44)).expect("a well-formed credential")
}

/// A signed request for each form of path.
pub fn seeds() -> Vec<Seed> {
    let seed = |(name, end): (&str, &str)| {
        let path = uri_path(&[0x5c; 16]) + end;
        let request = Signable {
            region: REGION,
            time: now(),
            path: &path,
            headers: &[("host", HOST)],
            body: BODY.as_bytes(),
        };
        let signature = sign(&credential(), &request).expect("a valid request");
        let headers: Vec<String> = signature
            .headers
            .iter()
            .map(|(name, value)| format!("{name}: {value}\n"))
            .collect();
        Seed::new(
            name,
            format!("{path}\nhost: {HOST}\n{}\n{BODY}", headers.concat()),
        )
    };
    SIGNED.map(seed).into()
}
