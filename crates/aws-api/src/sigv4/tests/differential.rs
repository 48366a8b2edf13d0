//! Compares the verifier with the library `scratchstack-aws-signature` on random requests.
//!
//! The requests avoid the cases in which the two differ on purpose, which `signatures.rs` and
//! `unusual_clients.rs` cover.

use super::*;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use scratchstack_aws_signature::{
    GetSigningKeyRequest, GetSigningKeyResponse, KSecretKey, SignatureError, SignatureOptions,
    VecSignedHeaderRequirements, service_for_signing_key_fn, sigv4_validate_request,
};
use std::str::FromStr;
use tower::BoxError;

const SEEDS: u64 = 400;

/// Pieces of the names and values in a query string, as they are sent and as they are signed.
const QUERY_PIECES: &[(&str, &str)] = &[
    ("a", "a"),
    ("%61", "a"),
    ("B", "B"),
    ("1", "1"),
    ("-._", "-._"),
    ("%7e", "~"),
    ("+", "%20"),
    ("%20", "%20"),
    ("%2b", "%2B"),
    ("/:*", "%2F%3A%2A"),
    ("%26%3d", "%26%3D"),
    ("%2541", "%2541"),
    ("%c3%A9", "%C3%A9"),
    ("%00%ff", "%00%FF"),
];

const HEADER_NAMES: &[&str] = &["date", "my", "my-header", "x-amz-api-version"];
const HEADER_VALUES: &[&str] = &["", "a", "A b c", "a,b", "\"a b\"", "a\tb", "a \t b", "é"];

/// Changes to a signed request. Some of them leave the signature valid.
const ALTERATIONS: &[fn(&mut ReceivedRequest)] = &[
    |r| r.body = Bytes::from_static(b"{}"),
    |r| r.set("host", "127.0.0.1:7206"),
    |r| r.set("x-amz-date", "20150830T123601Z"),
    |r| r.set("x-amz-api-version", "a"),
    |r| r.set("date", "20150830T123601Z"),
    |r| r.add("my-header", ""),
    |r| remove_unless_empty(r, "my"),
    |r| drop(r.parts.headers.remove("x-amz-target")),
    |r| edit_authorization(r, "content-type;", ""),
    |r| edit_authorization(r, ";host", ""),
    |r| edit_authorization(r, ";host", ";Host"),
    |r| edit_authorization(r, ";host", ";host;host"),
    |r| edit_authorization(r, ";host", ";host;;absent"),
    |r| edit_authorization(r, ";x-amz-date", ""),
    |r| edit_authorization(r, ";x-amz-target", ""),
    |r| edit_authorization(r, "content-type;host", "host;content-type"),
    |r| edit_authorization(r, ", ", " ,,  "),
    |r| extend_query(r, "&&"),
    |r| extend_query(r, "&a"),
    |r| extend_query(r, "="),
    |r| extend_query(r, "%"),
    |r| extend_query(r, "&%4=1"),
    |r| extend_query(r, "%4z"),
];

fn remove_unless_empty(request: &mut ReceivedRequest, name: &str) {
    let headers = &mut request.parts.headers;
    if headers
        .get(name)
        .is_some_and(|value| !value.as_bytes().trim_ascii().is_empty())
    {
        headers.remove(name);
    }
}

fn edit_authorization(request: &mut ReceivedRequest, from: &str, to: &str) {
    let edited = request.authorization().replace(from, to);
    request.set("authorization", &edited);
}

fn extend_query(request: &mut ReceivedRequest, suffix: &str) {
    if request.parts.uri.query().is_some() {
        request.parts.uri = format!("{}{suffix}", request.parts.uri).parse().unwrap();
    }
}

/// Text as it is sent and as it is signed.
#[derive(Default)]
struct Spellings {
    sent: String,
    signed: String,
}

fn random_query_text(rng: &mut StdRng) -> Spellings {
    let mut text = Spellings::default();
    for _ in 0..rng.random_range(0..3_u32) {
        let (sent, signed) = *QUERY_PIECES.choose(rng).unwrap();
        text.sent.push_str(sent);
        text.signed.push_str(signed);
    }
    text
}

fn random_uri(rng: &mut StdRng) -> Spellings {
    let mut sent = Vec::new();
    let mut signed = Vec::new();
    for _ in 0..rng.random_range(1..6_u32) {
        let name = random_query_text(rng);
        let value = random_query_text(rng);
        signed.push(format!("{}={}", name.signed, value.signed));
        if value.sent.is_empty() && !name.sent.is_empty() && rng.random_bool(0.5) {
            sent.push(name.sent);
        } else {
            sent.push(format!("{}={}", name.sent, value.sent));
        }
    }
    // The library accepts only the order of whole pairs.
    signed.sort_unstable();
    Spellings {
        sent: format!("/?{}", sent.join("&")),
        signed: format!("/?{}", signed.join("&")),
    }
}

/// Adds random headers and parameters, signs their canonical form, and sends them in another form.
fn random_request(mut signing: Signing, rng: &mut StdRng) -> ReceivedRequest {
    for _ in 0..rng.random_range(0..5_u32) {
        let name = *HEADER_NAMES.choose(rng).unwrap();
        let value = *HEADER_VALUES.choose(rng).unwrap();
        signing.headers.push((name, value.to_owned()));
        signing.signed.push(name);
    }
    signing.headers.shuffle(rng);
    signing.signed.sort_unstable();
    signing.signed.dedup();
    let mut sent = signing.clone();
    if signing.service != "kms" && rng.random_bool(0.8) {
        let uri = random_uri(rng);
        signing.uri = uri.signed;
        sent.uri = uri.sent;
        if rng.random_bool(0.5) {
            signing.method = "GET";
            sent.method = "GET";
        }
    }
    for (name, value) in &mut sent.headers {
        if HEADER_NAMES.contains(&*name) && rng.random_bool(0.5) {
            *value = format!(" {value} ").replace(' ', "  ");
        }
    }
    let mut request = sent.sign();
    request.set("authorization", &signing.authorization());
    request
}

async fn verify_with_library(request: ReceivedRequest, service: &str) -> Result<(), Refusal> {
    let now = chrono::DateTime::from_timestamp_millis(VECTORS_AT.0.cast_signed()).unwrap();
    let secret = <KSecretKey>::from_str(SECRET).unwrap();
    let key = secret.to_ksigning(now.date_naive(), "us-east-1", service);
    // Defined outside the call below, where the compiler would infer that the closure is only `FnOnce`.
    let signing_key = move |_: GetSigningKeyRequest| {
        let response = GetSigningKeyResponse::builder().signing_key(key).build();
        std::future::ready(response.map_err(BoxError::from))
    };
    let mut keys = service_for_signing_key_fn(signing_key);
    let mut required = VecSignedHeaderRequirements::new(&["host"], &[] as &[&str], &[] as &[&str]);
    if service == "kms" {
        required.add_always_present("x-amz-target");
    }
    let options = SignatureOptions {
        s3: false,
        url_encode_form: false,
    };
    let request = Request::from_parts(request.parts, request.body);
    let validation =
        sigv4_validate_request(request, "us-east-1", service, &mut keys, now, &required, options);
    let Err(error) = Box::pin(validation).await else {
        return Ok(());
    };
    match error.downcast_ref::<SignatureError>() {
        Some(SignatureError::SignatureDoesNotMatch(_)) => Err(Refusal::Mismatch(error.to_string())),
        Some(SignatureError::MalformedQueryString(_)) => Err(Refusal::Incomplete(error.to_string())),
        _ => panic!("unexpected error from the library: {error}"),
    }
}

/// Verifies a request without a key cache, which is slow to create.
fn verify_with_server(mut request: ReceivedRequest) -> Result<(), Refusal> {
    let service = protocol(&request.parts.headers, request.parts.uri.query());
    let auth = parse_request_head(&mut request.parts, service, &region(), VECTORS_AT)?;
    let secret = test_secret().unwrap();
    let key = SigningKey::derive(&secret, auth.scope_date(), "us-east-1", service.as_str()).unwrap();
    verify(&request.parts, request.body, &auth, &key, VECTORS_AT)?;
    Ok(())
}

#[tokio::test]
async fn random_requests_get_the_same_result_as_from_the_library() {
    let templates = [
        describe_key(),
        get_caller_identity(),
        get_caller_identity().with(|s| s.service = "iam"),
    ];
    for (seed, alter) in (0..SEEDS).zip(ALTERATIONS.iter().cycle()) {
        let mut rng = StdRng::seed_from_u64(seed);
        let template = templates.choose(&mut rng).unwrap();
        let mut request = random_request(template.clone(), &mut rng);
        let expected = verify_with_library(request.clone(), template.service).await;
        assert_eq!(expected, Ok(()), "seed {seed}: {request:?}");
        assert_eq!(
            verify_with_server(request.clone()),
            Ok(()),
            "seed {seed}: {request:?}"
        );

        alter(&mut request);
        let expected = verify_with_library(request.clone(), template.service).await;
        assert_eq!(
            verify_with_server(request.clone()),
            expected,
            "seed {seed}: {request:?}"
        );
    }
}
