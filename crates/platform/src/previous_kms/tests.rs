//! Tests of what status reports about a previous KMS.

use super::*;
use std::io::Write;
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const EXAMPLE: &str = include_str!("../../../../cluster-configs/single-node/node-1.toml");

fn private_file(text: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file
}

/// Responds to one probe as a working KMS does, and calls `meanwhile` before it responds.
async fn respond(listener: &TcpListener, meanwhile: impl FnOnce()) {
    respond_with(
        listener,
        400,
        &format!(r#"{{"__type":"{INVALID_CIPHERTEXT}"}}"#),
        meanwhile,
    )
    .await;
}

async fn respond_with(listener: &TcpListener, status: u16, body: &str, meanwhile: impl FnOnce()) {
    let accepted = tokio::time::timeout(TIMEOUT, listener.accept()).await;
    let (mut stream, _) = accepted.unwrap().unwrap();
    stream.read_u8().await.unwrap();
    meanwhile();
    let response = format!(
        "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes()).await.unwrap();
    stream.read_to_end(&mut Vec::new()).await.unwrap();
}

/// Returns a client, the listener that it calls, and its credentials file.
async fn start() -> (Arc<PreviousKms>, TcpListener, NamedTempFile) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let credentials = private_file("[default]\naws_access_key_id = id\naws_secret_access_key = secret\n");
    let config = private_file(&format!(
        "{EXAMPLE}\n[[previous_kms]]\naccount = '111122223333'\ncredentials_file = '{}'\nendpoint = 'http://{}'\n",
        credentials.path().display(),
        listener.local_addr().unwrap()
    ));
    let config = Config::load(config.path()).unwrap();
    (
        PreviousKms::all(&config).unwrap().remove(0),
        listener,
        credentials,
    )
}

#[tokio::test]
async fn only_a_probe_that_began_after_a_failed_call_ends_the_outage() {
    let (kms, listener, _credentials) = start().await;

    let fail_call = || drop(kms.error_for_caller(&Error::Call("connection refused".into())));
    tokio::join!(kms.probe(), respond(&listener, fail_call));
    let problem = kms.problem().expect("the outage should still be reported");
    assert!(problem.ends_with("is unusable: connection refused"), "{problem}");

    tokio::join!(kms.probe(), respond(&listener, || ()));
    assert_eq!(kms.problem(), None);
}

#[tokio::test]
async fn refused_calls_are_reported_although_the_dry_run_passes() {
    const KEY: &str = "arn:aws:kms:us-east-1:111122223333:key/00000000-0000-4000-8000-000000000001";
    let (kms, listener, _credentials) = start().await;
    let key: KeyArn = KEY.parse().unwrap();
    tokio::join!(kms.probe(), respond(&listener, || ()));
    let keys = [key.key_id].into();
    let passes = r#"{"__type":"DryRunOperationException"}"#;
    tokio::join!(kms.check_keys(&keys), respond_with(&listener, 400, passes, || ()));
    assert_eq!(kms.key_access(key.key_id), KeyAccess::Allowed);

    // Makes a call that succeeds or is refused with this message, and returns the problem afterwards.
    let call = async |named: Option<&KeyArn>, tenant: &str, refusal: Option<&str>| {
        let context = EncryptionContext::new([("tenant".to_owned(), tenant.to_owned())].into()).unwrap();
        let (status, body) = match refusal {
            Some(message) => (
                400,
                format!(r#"{{"__type":"AccessDeniedException","message":"{message}"}}"#),
            ),
            None => (200, format!(r#"{{"KeyId":"{KEY}","Plaintext":"AQID"}}"#)),
        };
        let responding = respond_with(&listener, status, &body, || ());
        let (result, ()) = tokio::join!(Box::pin(kms.decrypt(named, &context, b"old")), responding);
        assert_eq!(result.is_ok(), refusal.is_none());
        kms.problem().unwrap_or_default()
    };

    let of_key = format!("has refused a call with key {}", key.key_id);
    assert!(call(Some(&key), "a", Some("denied")).await.contains(&of_key));
    assert!(call(Some(&key), "b", None).await.contains(&of_key));
    assert_eq!(call(Some(&key), "a", None).await, "");

    assert!(
        call(None, "a", Some(&format!("denied on {KEY}.")))
            .await
            .contains(&of_key)
    );
    assert_eq!(call(None, "a", None).await, "");

    // Neither another key's ciphertexts nor a few unknown ones are a problem of the migration.
    let foreign = KEY.replace("0001", "0002");
    for message in [foreign.as_str(), "denied"].repeat(4) {
        assert_eq!(call(None, "a", Some(message)).await, "");
    }
    assert!(
        call(None, "a", Some("denied"))
            .await
            .contains("has refused the last 5 calls")
    );
    assert_eq!(call(None, "b", None).await, "");
}
