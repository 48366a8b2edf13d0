//! Generates the HAProxy configuration of a region's shared host name.
//!
//! SDKs make three attempts in quick succession. When HAProxy marks a node down, it also closes the connections
//! that are still trying to reach it, so each failing node could cost an attempt. After a failure, connections
//! therefore wait in the frontend, where they belong to no node, until the health checks have settled.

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

    let own = servers(topology, region, Listener::Http)?;
    let url = endpoint.url();
    let address = SocketAddr::new(bind, endpoint.port());
    let again = format!("abns@concord-{address}");
    let choice = choice_of_node(&own);
    let minority = own.len() / 2;
    let counts = format!(
        "    tcp-request content set-var(sess.ready) nbsrv({region}-grpc)
    acl has_nodes var(sess.ready) -m int gt 0
    acl just_lost_node nbsrv({region}-recent),sub(sess.ready) gt 0"
    );

    writeln!(
        text,
        "
# AWS clients and the console, at {url}.
frontend {region}
    bind {address}
    bind {again} accept-proxy name again
    acl was_refused so_name -m str again
    # After a failure, connections wait until the checks have found every failed node.
    tcp-request inspect-delay 2s
{counts}
    tcp-request content accept if was_refused WAIT_END
    tcp-request content accept if has_nodes just_lost_node WAIT_END
    use_backend {region}-first-try if has_nodes !just_lost_node !was_refused
    default_backend {region}-https

# If the chosen node does not accept a connection, it returns to the frontend.
backend {region}-first-try
    option redispatch 1
{choice}
    server again {again} no-check"
    )?;
    for server in &own {
        writeln!(text, "    {} weight 0", server.tracking(region))?;
    }

    writeln!(
        text,
        "
backend {region}-https
    # Nodes stay ready for three seconds after they have lost their majority, so connections wait for that too.
    tcp-request inspect-delay 2500ms
{counts}
    tcp-request content accept if has_nodes just_lost_node {{ var(sess.ready) -m int le {minority} }} WAIT_END
{choice}"
    )?;
    for server in &own {
        writeln!(
            text,
            "    {} on-marked-up shutdown-backup-sessions",
            server.checked()
        )?;
    }
    for stand_in in topology.stand_ins_of(region) {
        for server in servers(topology, stand_in, Listener::Http)? {
            writeln!(text, "    {} backup", server.checked())?;
        }
    }

    writeln!(
        text,
        "\n# gRPC calls name no region, so they never go to a stand-in.\nlisten {region}-grpc\n    bind {}",
        SocketAddr::new(bind, endpoint.grpc_port())
    )?;
    for server in servers(topology, region, Listener::Client)? {
        writeln!(text, "    {}", server.tracking(region))?;
    }

    if topology.kmip {
        writeln!(
            text,
            "\n# A stand-in may lack a KMIP object, and its client might then create a new key.\n\
             listen {region}-kmip\n    bind {}",
            SocketAddr::new(bind, endpoint.kmip_port())
        )?;
        for server in servers(topology, region, Listener::Kmip)? {
            writeln!(text, "    {}", server.tracking(region))?;
        }
    }

    writeln!(
        text,
        "\n# Carries no calls. Its slower checks count the nodes that were ready a few seconds ago.\n\
         backend {region}-recent"
    )?;
    for server in &own {
        writeln!(text, "    {} fall 10 rise 22", server.checked())?;
    }
    Ok(text)
}

/// Returns rules that choose a node by the caller's address, or else the next node that is ready.
fn choice_of_node(servers: &[Server]) -> String {
    let count = servers.len();
    let by_address = servers.iter().enumerate().map(|(index, Server { name, .. })| {
        format!("    use-server {name} if {{ src,crc32(1),mod({count}) le {index} }}")
    });
    let from_start = servers
        .iter()
        .map(|Server { name, .. }| format!("    use-server {name} if TRUE"));
    by_address.chain(from_start).collect::<Vec<_>>().join("\n")
}

/// A destination of connections.
struct Server {
    name: String,
    address: String,
    probes_port: u16,
}

impl Server {
    /// Returns a `server` line with its own health check.
    fn checked(&self) -> String {
        format!("server {} {} port {}", self.name, self.address, self.probes_port)
    }

    /// Returns a `server` line that follows the check in the region's main backend.
    fn tracking(&self, region: &str) -> String {
        let Self { name, address, .. } = self;
        format!("server {name} {address} no-check track {region}-https/{name}")
    }
}

/// Returns a server for each node of a region, or one for its Service on Kubernetes.
fn servers(topology: &Topology, region: &str, listener: Listener) -> anyhow::Result<Vec<Server>> {
    let mut servers = Vec::new();
    for node in topology.nodes_of(region)? {
        let probes_port = node.port(Listener::Probes);
        if let Some(service) = topology.service_host_of(&node) {
            return Ok(vec![Server {
                name: region.to_owned(),
                address: host_and_port(&service, node.port(listener)),
                probes_port,
            }]);
        }
        servers.push(Server {
            name: format!("{region}.{}", node.id),
            address: node.address(listener),
            probes_port,
        });
    }
    Ok(servers)
}
