//! Plain HTTP on loopback: the Kubernetes API behind `kubectl proxy`, and the pods' probes.

use anyhow::{Context, ensure};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Sends one request, and returns the response's status and body.
pub(super) fn request(
    port: u16,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> anyhow::Result<(u16, String)> {
    let body = body.map(Value::to_string).unwrap_or_default();
    let kind = if method == "PATCH" {
        "merge-patch+json"
    } else {
        "json"
    };
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    // With HTTP/1.0, the body is not chunked and ends with the connection.
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Type: application/{kind}\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
    Ok((
        head.split(' ').nth(1).context("no status")?.parse()?,
        body.to_owned(),
    ))
}

/// The core API of the namespace `concord`.
#[derive(Clone, Copy)]
pub(super) struct Api {
    pub(super) port: u16,
}

impl Api {
    pub(super) fn call(self, method: &str, resource: &str, body: Option<&Value>) -> anyhow::Result<Value> {
        let path = format!("/api/v1/namespaces/concord/{resource}");
        let (status, response) = request(self.port, method, &path, body)?;
        ensure!(status < 300, "{method} {path}: {response}");
        Ok(serde_json::from_str(&response)?)
    }

    pub(super) fn list(self, resource: &str) -> anyhow::Result<Vec<Value>> {
        Ok(items(&self.call("GET", resource, None)?["items"]).to_vec())
    }
}

/// Returns the elements of an array that may be absent.
pub(super) fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a string that may be absent.
pub(super) fn text(string: &Value) -> &str {
    string.as_str().unwrap_or_default()
}

pub(super) fn named<'a>(objects: &'a [Value], name: &Value) -> Option<&'a Value> {
    objects.iter().find(|object| object["metadata"]["name"] == *name)
}
