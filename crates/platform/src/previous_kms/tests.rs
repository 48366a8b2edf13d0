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
    let accepted = tokio::time::timeout(TIMEOUT, listener.accept()).await;
    let (mut stream, _) = accepted.unwrap().unwrap();
    stream.read_u8().await.unwrap();
    meanwhile();
    let body = format!(r#"{{"__type":"{INVALID_CIPHERTEXT}"}}"#);
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes()).await.unwrap();
    stream.read_to_end(&mut Vec::new()).await.unwrap();
}

#[tokio::test]
async fn only_a_probe_that_began_after_a_failed_call_ends_the_outage() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let credentials = private_file("[default]\naws_access_key_id = id\naws_secret_access_key = secret\n");
    let config = private_file(&format!(
        "{EXAMPLE}\n[[previous_kms]]\naccount = '111122223333'\ncredentials_file = '{}'\nendpoint = 'http://{}'\n",
        credentials.path().display(),
        listener.local_addr().unwrap()
    ));
    let config = Config::load(config.path()).unwrap();
    let kms = PreviousKms::all(&config).unwrap().remove(0);

    let fail_call = || drop(kms.error_for_caller(&Error::Call("connection refused".into())));
    tokio::join!(kms.probe(), respond(&listener, fail_call));
    let problem = kms.problem().expect("the outage should still be reported");
    assert!(problem.ends_with("is unusable: connection refused"), "{problem}");

    tokio::join!(kms.probe(), respond(&listener, || ()));
    assert_eq!(kms.problem(), None);
}
