//! Reads a node's metrics.

use crate::calls::CALL;
use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use anyhow::Context;
use std::io::{Read, Write};
use std::net::TcpStream;

/// Returns the body of a node's `/metrics` page.
pub fn metrics(cluster: &Cluster, node: &NodeName) -> anyhow::Result<String> {
    metrics_at(cluster.port(node, Endpoint::Metrics))
}

/// Returns the body of the `/metrics` page at a loopback port.
pub fn metrics_at(port: u16) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(CALL))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (_, text) = response
        .split_once("\r\n\r\n")
        .context("the response has no body")?;
    Ok(text.to_owned())
}

/// Returns the value of a series. `name` must include any labels.
pub fn value(metrics: &str, name: &str) -> anyhow::Result<f64> {
    let mut lines = metrics.lines().filter_map(|line| line.split_once(' '));
    let (_, value) = lines
        .find(|(found, _)| *found == name)
        .with_context(|| format!("no {name}"))?;
    Ok(value.parse()?)
}

/// Returns the current value of one of a node's metrics.
pub fn gauge(cluster: &Cluster, node: &NodeName, name: &str) -> anyhow::Result<f64> {
    value(&metrics(cluster, node)?, name)
}

/// Returns how many calls of `operation` have had `outcome` on the first node.
pub fn counted(cluster: &Cluster, operation: &str, outcome: &str) -> anyhow::Result<u64> {
    let series = format!("kms_operations_total{{operation=\"{operation}\",outcome=\"{outcome}\"}} ");
    let page = metrics(cluster, &cluster.nodes()[0])?;
    let value = page.lines().find_map(|line| line.strip_prefix(&series));
    Ok(value.unwrap_or("0").parse()?)
}
