//! Generates the HAProxy configuration of a region's shared host name.

use crate::topology::{Balancer, Endpoint, Listener, Topology, host_and_port};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

const GLOBAL: &str = "\
# Written by `kmsctl setup`, which overwrites it. See docs/operations/load-balancer.md.
global
    log stdout format short daemon notice
";

const DEFAULTS: &str = "
defaults
    log global
    # TLS ends at the nodes, so the balancer sees no plaintext.
    mode tcp
    # A caller's pooled connections share one node, so that each failing node does not cost it another attempt.
    balance source
    option allbackups
    # The retries of a connection outlast the detection of a failure. HAProxy pauses only between two tries of
    # the same node, so with `redispatch 1` it would use them all up at once.
    retries 20
    option redispatch 2
    timeout connect 500ms
    timeout check 1s
    # The nodes close idle connections themselves.
    timeout client 1h
    timeout server 1h
    timeout client-fin 10s
    option tcpka
    option httpchk GET /readyz/keys
    default-server check inter 500ms fall 2 rise 20 on-marked-down shutdown-sessions
    # The balancer also starts if a lost region's names do not resolve.
    default-server send-proxy-v2 init-addr libc,none
";

/// Returns the complete configuration. Its names include the region, so one process can load several files.
pub(crate) fn haproxy_config(
    topology: &Topology,
    region: &str,
    endpoint: &Endpoint,
    balancer: &Balancer,
) -> anyhow::Result<String> {
    let mut text = GLOBAL.to_owned();
    if !topology.is_development() {
        text += "    user haproxy\n    group haproxy\n";
    }
    text += DEFAULTS;
    if let Some(source) = balancer.source {
        writeln!(text, "    source {}", SocketAddr::new(source, 0))?;
    }
    let default_bind: IpAddr = match endpoint.host().parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => address,
        _ if topology.is_development() => Ipv4Addr::LOCALHOST.into(),
        Ok(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    };
    let bind = endpoint.bind.unwrap_or(default_bind);

    writeln!(
        text,
        "\n# AWS clients and the console, at {}.\nlisten {region}-https\n    bind {}",
        endpoint.url(),
        SocketAddr::new(bind, endpoint.port())
    )?;
    for server in servers(topology, region, Listener::Http)? {
        writeln!(text, "    {server} on-marked-up shutdown-backup-sessions")?;
    }
    for stand_in in topology.stand_ins_of(region) {
        for server in servers(topology, stand_in, Listener::Http)? {
            writeln!(text, "    {server} backup")?;
        }
    }

    writeln!(
        text,
        "\n# gRPC calls name no region, so they never go to a stand-in.\nlisten {region}-grpc\n    bind {}",
        SocketAddr::new(bind, endpoint.grpc_port())
    )?;
    for server in servers(topology, region, Listener::Client)? {
        writeln!(text, "    {server}")?;
    }
    Ok(text)
}

/// Returns a `server` line for each node of a region, or one for its Service on Kubernetes.
fn servers(topology: &Topology, region: &str, listener: Listener) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for node in topology.nodes_of(region)? {
        let probes = node.port(Listener::Probes);
        if let Some(service) = topology.service_host_of(&node) {
            let address = host_and_port(&service, node.port(listener));
            return Ok(vec![format!("server {region} {address} port {probes}")]);
        }
        lines.push(format!(
            "server {region}.{} {} port {probes}",
            node.id,
            node.address(listener)
        ));
    }
    Ok(lines)
}
