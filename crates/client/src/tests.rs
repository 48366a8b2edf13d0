//! Checks the client against a server on loopback. The cluster tests cover TLS and deadlines.

use crate::client::prepare;
use crate::{Client, Endpoint, HttpError, PoolLimits};
use bytes::Bytes;
use http::{Request, Uri};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::time::Instant;

const MINUTE: Duration = Duration::from_secs(60);

/// Starts a server that responds with the number of the connection. It closes each connection when the third
/// request arrives.
async fn start_server() -> Endpoint {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url: Uri = format!("http://{}", listener.local_addr().unwrap())
        .parse()
        .unwrap();
    tokio::spawn(async move {
        for number in 1..=9 {
            let mut socket = BufReader::new(listener.accept().await.unwrap().0);
            let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n{number}");
            for request in 1..=3 {
                let mut head = String::new();
                while socket.read_line(&mut head).await.unwrap_or(0) > 2 {}
                if head.is_empty() || request == 3 {
                    break;
                }
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        }
    });
    Endpoint::from_url(&url, || panic!("plain HTTP needs no TLS")).unwrap()
}

fn pooled(endpoint: Endpoint, idle_max: Duration) -> Client {
    let limits = PoolLimits {
        connections_max: 1,
        idle_max,
    };
    Client::with_pool(Arc::new(endpoint), limits)
}

async fn get(client: &Client, bytes_max: usize) -> Result<Bytes, HttpError> {
    let response = client
        .send(Request::new(Bytes::new()), Instant::now() + MINUTE)
        .await?;
    Ok(response.read(bytes_max).await?.into_body())
}

#[tokio::test]
async fn connection_is_reused_until_the_server_closes_it() {
    let client = pooled(start_server().await, MINUTE);
    for connection in ["1", "1", "2"] {
        assert_eq!(get(&client, 1).await.unwrap(), connection);
    }
}

#[tokio::test]
async fn expired_connection_is_not_reused() {
    let client = pooled(start_server().await, Duration::ZERO);
    for connection in ["1", "2"] {
        assert_eq!(get(&client, 1).await.unwrap(), connection);
    }
}

#[tokio::test]
async fn oversized_body_fails_and_closes_the_connection() {
    let client = pooled(start_server().await, MINUTE);
    assert_eq!(get(&client, 0).await.unwrap_err(), HttpError::TooLarge(0));
    assert_eq!(get(&client, 1).await.unwrap(), "2");
}

#[tokio::test]
async fn address_that_the_guard_rejects_is_not_contacted() {
    let client = Client::new(start_server().await.with_address_guard(|_| false));
    let error = get(&client, 1).await.unwrap_err().to_string();
    assert!(error.contains("no address that may be contacted"), "{error}");
}

#[test]
fn url_is_split_into_host_header_and_target() {
    for (url, host, target) in [
        ("https://a.test", "a.test", "/"),
        ("https://a.test?list-type=2", "a.test", "/?list-type=2"),
        ("http://[::1]:9000/a%20b?c", "[::1]:9000", "/a%20b?c"),
    ] {
        let mut request = Request::get(url).body(Bytes::new()).unwrap();
        prepare(&mut request);
        assert_eq!(request.headers()["host"], host);
        assert_eq!(request.uri().to_string(), target);
    }
}
