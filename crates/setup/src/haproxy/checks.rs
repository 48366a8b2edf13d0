//! The servers of a generated HAProxy configuration, and their health checks.
//!
//! `endpoint` is the region whose file is generated. It prefixes the names of all sections.

use super::REVISION;
use crate::topology::{Listener, Topology, host_and_port};
use std::fmt::Write as _;
use std::net::SocketAddr;

/// A destination of connections.
pub(super) struct Server {
    pub(super) name: String,
    /// The `server` line for a section that checks it.
    checked: String,
    /// The `server` line for a section that follows the check of its port for AWS clients.
    pub(super) tracking: String,
    /// The distance from its port to that of the probes.
    probes_offset: i32,
}

/// Returns a server for each node of a region, or one for its Service on Kubernetes.
///
/// A host name yields two. The C library resolves the first, but only when HAProxy starts. HAProxy's own resolver keeps
/// the second current, but knows neither `/etc/hosts` nor search domains.
pub(super) fn servers(
    topology: &Topology,
    endpoint: &str,
    region: &str,
    listener: Listener,
) -> anyhow::Result<Vec<Server>> {
    let mut servers = Vec::new();
    for node in topology.nodes_of(region)? {
        let service = topology.service_host_of(&node);
        let (name, address) = match &service {
            Some(service) => (region.to_owned(), host_and_port(service, node.port(listener))),
            None => (format!("{region}.{}", node.id), node.address(listener)),
        };
        let server = |name: String, options: &str| Server {
            checked: format!("server {name} {address}{options}"),
            tracking: format!(
                "server {name} {address}{options} no-check track {endpoint}-nodes-of-{region}/{name}"
            ),
            probes_offset: i32::from(node.port(Listener::Probes)) - i32::from(node.port(listener)),
            name,
        };
        servers.push(server(name.clone(), ""));
        if address.parse::<SocketAddr>().is_err() {
            let options =
                format!(" resolvers {endpoint} resolve-prefer ipv4 resolve-opts allow-dup-ip init-addr none");
            servers.push(server(format!("{name}.dns"), &options));
        }
        if service.is_some() {
            break;
        }
    }
    Ok(servers)
}

/// Returns the lines of a section that checks one listener of a region's nodes: first its port, which a firewall may have
/// closed, and then the node's probe.
pub(super) fn checked_servers(
    topology: &Topology,
    endpoint: &str,
    region: &str,
    listener: Listener,
) -> anyhow::Result<String> {
    let servers = servers(topology, endpoint, region, listener)?;
    let offset = servers.first().map_or(0, |server| server.probes_offset);
    // A section has one check for all its servers. Only KMIP's standard port can break the pattern.
    if servers.iter().any(|server| server.probes_offset != offset) {
        return Ok(lines(servers.iter().map(|server| &server.tracking)));
    }

    // For each partner, count the servers that are up in the backend whose name ends with the partner's.
    let counts = |backend: String| {
        let partners = topology.stand_ins_of(region).into_iter();
        partners
            .map(|partner| format!("{partner}=%[nbsrv({backend}-{partner}),mul(check.has_started)]"))
            .collect::<Vec<_>>()
            .join(",")
    };
    let headers = format!(
        r"X-Concord-Nodes-In-Use: %[be_name,nbsrv]\r\nX-Concord-Lost-At: {}\r\nX-Concord-Ready-At: {}\r\nX-Concord-Balancer: {endpoint} {REVISION} %[hostname]\r\n",
        counts(format!("{endpoint}-{region}-lost-at")),
        counts(format!("{endpoint}-nodes-of"))
    );
    Ok(format!(
        "    tcp-check connect
    tcp-check set-var(check.probes) bc_dst_port,add({offset})
    tcp-check set-var(check.has_started) date,sub(proc.started),div(3),bool
    tcp-check connect port var(check.probes)
{}
{}",
        probe("/readyz/keys", &headers),
        lines(servers.iter().map(|server| &server.checked))
    ))
}

/// Returns the sections that carry no calls. `site` is the region whose nodes normally serve the endpoint.
pub(super) fn check_backends(topology: &Topology, endpoint: &str, site: &str) -> anyhow::Result<String> {
    let mut text = format!(
        "
# The remaining backends carry no calls. This one counts the nodes that were ready a few seconds ago.
backend {endpoint}-recent
    default-server fall 10 rise 4
{}
",
        checked_servers(topology, endpoint, site, Listener::Http)?
    );
    for region in std::iter::once(site).chain(topology.stand_ins_of(site)) {
        let nodes = checked_servers(topology, endpoint, region, Listener::Http)?;
        writeln!(text, "\nbackend {endpoint}-nodes-of-{region}\n{nodes}")?;
        for partner in topology.stand_ins_of(region) {
            let servers = servers(topology, endpoint, partner, Listener::Probes)?;
            writeln!(
                text,
                "
# These servers are up only while {region} is declared lost, and until their first check.
backend {endpoint}-{region}-lost-at-{partner}
    no log
    tcp-check connect
{}
{}",
                probe(&format!("/lost/{region}"), ""),
                lines(servers.iter().map(|server| &server.checked))
            )?;
        }
    }
    if text.contains(" resolvers ") {
        writeln!(
            text,
            "\nresolvers {endpoint}\n    parse-resolv-conf\n    # Addresses outlast an outage of DNS."
        )?;
        for failure in ["nx", "refused", "timeout", "other"] {
            writeln!(text, "    hold {failure} 7d")?;
        }
    }
    Ok(text)
}

/// Returns the rules that request a probe. HAProxy's HTTP checks cannot test a second port without sending a request.
fn probe(path: &str, headers: &str) -> String {
    format!(
        r#"    tcp-check send-lf "GET {path} HTTP/1.0\r\n{headers}\r\n"
    tcp-check expect min-recv 12 rstring "^HTTP/1.. 200""#
    )
}

fn lines<'a>(lines: impl Iterator<Item = &'a String>) -> String {
    lines
        .map(|line| format!("    {line}"))
        .collect::<Vec<_>>()
        .join("\n")
}
