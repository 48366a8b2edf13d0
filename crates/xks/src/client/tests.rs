//! Checks the response parser and the signature against the examples of the specification, and the limit on
//! concurrent calls. The cluster tests cover connections.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::response::Response;
use super::{CALLS_MAX, CallError, Caller, Client, Endpoint};
use crate::messages::RequestMetadata;
use crate::signing::{Signable, sign};
use crate::{Credential, ErrorName};

const AAD: &[u8] = b"project=nile,department=marketing";
const PLAINTEXT: &[u8] = b"Hello World!";

fn response(status: u16, body: &Value) -> Response {
    Response {
        status,
        body: body.to_string().into(),
    }
}

fn encrypt_example() -> Value {
    json!({
        "authenticationTag": "vBxN2ncH1oEkR8WVXpmyYQ==",
        "ciphertext": "ghxkK1txeDNn3q8Y",
        "ciphertextDataIntegrityValue": "qHA/ImC9h5HsLRXqCyPmWgYx7tzyoTplzILbP0fPXsc=",
        "ciphertextMetadata": "a2V5X3ZlcnNpb249MQ==",
        "initializationVector": "HMrlRw85cAJUd5Ax"
    })
}

#[test]
fn encrypt_example_is_accepted_only_for_its_request() {
    let example = response(200, &encrypt_example());
    let ciphertext = example.ciphertext(AAD, PLAINTEXT).expect("the example is valid");
    assert_eq!(&*ciphertext.metadata, b"key_version=1");
    assert!(example.ciphertext(b"other", PLAINTEXT).is_err());
    assert!(example.ciphertext(AAD, b"shorter").is_err());
}

#[test]
fn encrypt_response_with_any_flipped_bit_is_rejected() {
    let example = encrypt_example().to_string().into_bytes();
    for bit in 0..example.len() * 8 {
        let mut body = example.clone();
        body[bit / 8] ^= 1 << (bit % 8);
        let result = Response {
            status: 200,
            body: body.into(),
        }
        .ciphertext(AAD, PLAINTEXT);
        assert!(
            matches!(result, Err(CallError::InvalidResponse(_))),
            "bit {bit}: {result:?}"
        );
    }
}

#[test]
fn error_message_becomes_short_printable_text() {
    let message = format!("a\n\u{1b}[2J{}", "x".repeat(2000));
    let body = json!({"errorName": "InternalException", "errorMessage": message});
    let Err(CallError::Proxy {
        name: ErrorName::Internal,
        message: Some(message),
    }) = response(500, &body).health()
    else {
        panic!("the error was not recognized");
    };
    assert!(
        message.starts_with("a??[2Jx") && message.len() == 511,
        "{message}"
    );
}

#[test]
fn parse_error_does_not_quote_the_body() {
    let error = response(200, &json!("c2VjcmV0"))
        .plaintext(6)
        .expect_err("not an object");
    assert!(!error.to_string().contains("c2VjcmV0"), "{error}");
}

/// The proxy never starts TLS. On this single thread, all calls begin before any can time out.
#[tokio::test]
async fn calls_beyond_the_limit_fail_without_waiting() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let address = listener.local_addr().expect("has an address").to_string();
    let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().expect("has versions");
    let tls = tls
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let client = Arc::new(Client::new(Arc::new(
        Endpoint::new("xks.test", &address, tls).expect("a valid name"),
    )));
    let call = |client: Arc<Client>| async move {
        let caller = Caller {
            path: "/kms/xks/v1",
            credential: &Credential::new(&"A".repeat(20), &"s".repeat(43)).expect("valid"),
            region: "us-east-1",
            time: SystemTime::now(),
            metadata: &RequestMetadata::default(),
        };
        client
            .key_metadata(&caller, "key")
            .await
            .expect_err("the proxy never responds")
    };
    let held = client
        .permits
        .try_acquire_many(u32::try_from(CALLS_MAX - 4).expect("small"))
        .expect("all are free");
    let calls: JoinSet<_> = (0..6).map(|_| call(Arc::clone(&client))).collect();
    let errors = calls.join_all().await;
    assert_eq!(errors[..2], [CallError::Busy, CallError::Busy]);
    assert!(!errors[2..].contains(&CallError::Busy), "{errors:?}");
    drop(held);
    assert_eq!(client.permits.available_permits(), CALLS_MAX);
}

/// The expected value was computed with botocore's `SigV4Auth`.
#[test]
fn signature_matches_an_independent_implementation() {
    let credential = Credential::new(
        "AKIAI2SFODNN7EXAMPLE",
        "FYtE5EFA5FT0mCc3DrGUe2sti527BitkQ0Zr9MO9fvE",
    );
    let request = Signable {
        region: "us-east-1",
        time: SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000),
        path: "/store/kms/xks/v1/health",
        headers: &[("host", "xks.example.com")],
        body: b"{}",
    };
    let signature = sign(&credential.expect("valid"), &request).expect("signs");
    assert_eq!(
        signature.hex,
        "82b822470d7eeead07905fb3da10a643b0326cebfbfd86e9364440ec86a12591"
    );
}
