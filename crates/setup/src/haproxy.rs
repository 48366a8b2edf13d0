//! Generates the HAProxy configuration of a region's shared host name.
//!
//! SDKs make three attempts in quick succession. When HAProxy marks a node down, it also closes the connections
//! that are still trying to reach it, so each failing node could cost an attempt. After a failure, connections
//! therefore wait in the frontend, where they belong to no node, until the health checks have settled.

mod checks;

use crate::topology::{Balancer, Endpoint, Listener, Topology};
use aws_lc_rs::digest;
use checks::{Server, check_backends, checked_servers, servers};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

const GLOBAL: &str = "\
# Written by `kmsctl setup`, which overwrites it. See docs/operations/load-balancer.md.
global
    log stdout format short daemon notice
    # After a reload, the old process no longer checks the nodes, so it keeps connections only to finish their calls.
    hard-stop-after 5s
    set-var proc.started date
";

/// Debian's package creates these folders and the user.
const PRODUCTION: &str = "    chroot /var/lib/haproxy
    stats socket /run/haproxy/admin.sock mode 660 level admin
    user haproxy
    group haproxy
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
    option tcp-check
    default-server check inter 500ms fall 2 rise 2 on-marked-down shutdown-sessions
    # The balancer also starts if a lost region's names do not resolve.
    default-server send-proxy-v2 init-addr libc,none
";

/// Stands for a file's revision until the rest of the file is known.
const REVISION: &str = "@REVISION@";

/// The bytes of the digest that make a revision.
const REVISION_BYTES: usize = 6;

/// A generated configuration.
pub(crate) struct BalancerFile {
    pub(crate) text: String,
    /// A digest of its settings. Its health checks report this, so that `kmsctl status` can find an outdated copy.
    pub(crate) revision: String,
}

/// Returns the configuration for a region's shared host name. `None` if it has no balancer.
pub(crate) fn balancer_file(topology: &Topology, region: &str) -> anyhow::Result<Option<BalancerFile>> {
    let (Some(endpoint), Some(balancer)) = (topology.endpoints.get(region), &topology.balancer) else {
        return Ok(None);
    };
    let text = haproxy_config(topology, region, endpoint, balancer)?;

    let settings = Vec::from_iter(text.lines().filter(|line| !line.trim_start().starts_with('#')));
    let digest = digest::digest(&digest::SHA256, settings.join("\n").as_bytes());
    let revision = base16ct::lower::encode_string(&digest.as_ref()[..REVISION_BYTES]);
    Ok(Some(BalancerFile {
        text: text.replace(REVISION, &revision),
        revision,
    }))
}

/// Returns the complete configuration. Its names include the region, so one process can load several files.
fn haproxy_config(
    topology: &Topology,
    region: &str,
    endpoint: &Endpoint,
    balancer: &Balancer,
) -> anyhow::Result<String> {
    let mut text = String::new();
    if let Some(machines) = &endpoint.machines {
        writeln!(text, "# Install this file on {}.", machines.join(", "))?;
    }
    text += GLOBAL;
    if !topology.is_development() {
        text += PRODUCTION;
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

    // The successor's nodes take the place of a retired region's own.
    let is_retired = !topology.regions.contains_key(region);
    let site = if is_retired {
        topology.successor_of(region)
    } else {
        region
    };

    let address = |port| SocketAddr::new(bind, port);
    write_https(
        &mut text,
        topology,
        region,
        site,
        address(endpoint.port()),
        &endpoint.url(),
    )?;
    if is_retired {
        return Ok(text + &check_backends(topology, region, site)?);
    }

    let grpc = (
        "grpc",
        Listener::Client,
        endpoint.grpc_port(),
        "gRPC calls name no region, so they never go to a stand-in.",
    );
    let kmip = (
        "kmip",
        Listener::Kmip,
        endpoint.kmip_port(),
        "A stand-in may lack a KMIP object, and its client might then create a new key.",
    );
    for (name, listener, port, comment) in std::iter::once(grpc).chain(topology.kmip.then_some(kmip)) {
        writeln!(
            text,
            "
# {comment}
listen {region}-{name}
    bind {}
    tcp-request inspect-delay 4s
    tcp-request content accept if {{ nbsrv({region}-{name}) eq 0 }} WAIT_END
{}",
            address(port),
            checked_servers(topology, region, region, listener)?
        )?;
    }
    Ok(text + &check_backends(topology, region, site)?)
}

/// Writes the sections for the AWS clients of `region`, which normally go to the nodes of `site`.
fn write_https(
    text: &mut String,
    topology: &Topology,
    region: &str,
    site: &str,
    address: SocketAddr,
    url: &str,
) -> anyhow::Result<()> {
    let own = servers(topology, region, site, Listener::Http)?;
    let again = format!("abns@concord-{address}");
    let choice = choice_of_node(&own);
    let minority = own.len() / 2;
    let mut may_be_lost = String::from("    acl may_be_lost always_false");
    for stand_in in topology.stand_ins_of(site) {
        write!(
            may_be_lost,
            "\n    acl may_be_lost nbsrv({region}-{site}-lost-at-{stand_in}) gt 0"
        )?;
    }
    let conditions = format!(
        "    tcp-request content set-var(sess.ready) nbsrv({region}-nodes-of-{site})
    acl has_nodes var(sess.ready) -m int gt 0
    acl just_lost_node nbsrv({region}-recent),sub(sess.ready) gt 0
    # A condition on the date itself would wait for the date to change.
    tcp-request content set-var(sess.uptime) date,sub(proc.started)
    acl is_starting var(sess.uptime) -m int lt 5
{may_be_lost}
    tcp-request content accept if {{ nbsrv({region}-https) eq 0 }} WAIT_END
    tcp-request content accept if is_starting has_nodes may_be_lost WAIT_END"
    );

    writeln!(
        text,
        "
# AWS clients and the console, at {url}.
frontend {region}
    bind {address}
    bind {again} accept-proxy name again
    acl was_refused so_name -m str again
    # Connections wait while no node is ready, and until the checks have found every failed or outdated node.
    tcp-request inspect-delay 2s
{conditions}
    tcp-request content accept if was_refused WAIT_END
    tcp-request content accept if has_nodes just_lost_node WAIT_END
    use_backend {region}-https if is_starting may_be_lost
    use_backend {region}-first-try if has_nodes !just_lost_node !was_refused
    default_backend {region}-https

# If the chosen node does not accept a connection, it returns to the frontend.
backend {region}-first-try
    option redispatch 1
{choice}
    server again {again} no-check"
    )?;
    for server in &own {
        writeln!(text, "    {} weight 0", server.tracking)?;
    }

    writeln!(
        text,
        "
backend {region}-https
    # Nodes stay ready for three seconds after they have lost their majority, so connections wait for that too.
    tcp-request inspect-delay 2500ms
{conditions}
    tcp-request content accept if has_nodes just_lost_node {{ var(sess.ready) -m int le {minority} }} WAIT_END
{choice}"
    )?;
    for server in &own {
        writeln!(
            text,
            "    {} on-marked-up shutdown-backup-sessions",
            server.tracking
        )?;
    }
    for stand_in in topology.stand_ins_of(site) {
        for server in servers(topology, region, stand_in, Listener::Http)? {
            writeln!(text, "    {} backup", server.tracking)?;
        }
    }
    Ok(())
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
