//! Divides the process's file descriptors between connections and storage.
//!
//! A flood of connections must never leave the log or a snapshot without a descriptor, because a failed write
//! stops the node.

use kms_platform::config::Config;
use kms_transport::admission::Capacity;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The descriptors reserved for storage, outgoing connections, metrics, probes and the runtime.
const RESERVED: u64 = 512;

/// The listeners that share the remaining descriptors: client, HTTP, admin, Raft and replication. The XKS proxy
/// and KMIP add one each.
const LISTENERS: u64 = 5;

/// Three of them are not for callers: admin, Raft and replication. They need few connections, and leave the rest
/// of their share to the callers that wait for a slot.
const PEER_LISTENERS: u64 = 3;
const PEER_CONNECTIONS_MAX: usize = 1_024;

/// The default of `net.core.somaxconn` since Linux 5.4. It was 128 before.
const BACKLOG_MIN: usize = 4_096;

/// Raises the open file limit as far as needed and permitted. Returns how many connections each listener may
/// serve: the configured number, or fewer if the limit is too low.
pub(super) fn connections_allowed(config: &Config) -> usize {
    let wanted = config.limits.connections_max;
    let listeners = count_listeners(config);
    // Every listener for callers also has as many waiting connections.
    let needed = RESERVED + (2 * listeners - PEER_LISTENERS) * wanted as u64;
    let allowed = match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok((soft, hard)) if soft < needed => raise(soft, needed.min(hard), hard),
        Ok((soft, _)) => soft,
        Err(error) => {
            tracing::warn!(%error, "cannot read the open file limit");
            return wanted;
        }
    };
    let connections = connections_per_listener(allowed, listeners, wanted);
    if connections < wanted {
        tracing::warn!(
            wanted,
            connections,
            "the open file limit allows fewer connections than limits.connections_max; raise LimitNOFILE"
        );
    }
    connections
}

/// Returns the capacity of a listener for applications, once [`connections_allowed`] has set the limits.
pub(super) fn capacity_for_callers(config: &Config) -> Capacity {
    let slots = config.limits.connections_max;
    let open_files = getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft);
    Capacity::new(
        slots,
        waiting_per_listener(open_files, count_listeners(config), slots),
    )
}

/// Returns the capacity of a listener for operators or other nodes.
pub(super) fn capacity_for_peers(config: &Config) -> Capacity {
    Capacity::new(config.limits.connections_max.min(PEER_CONNECTIONS_MAX), 0)
}

/// Warns if the kernel's queue of new connections is too short for callers that connect at once.
pub(super) fn check_backlog(config: &Config) {
    let setting = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap_or_default();
    let wanted = config.limits.connections_max.min(BACKLOG_MIN);
    if let Ok(somaxconn) = setting.trim().parse::<usize>()
        && somaxconn < wanted
    {
        tracing::warn!(
            somaxconn,
            wanted,
            "callers that connect at once can overflow the listen backlog; raise net.core.somaxconn"
        );
    }
}

fn count_listeners(config: &Config) -> u64 {
    LISTENERS + u64::from(config.xks.is_some()) + u64::from(config.kmip.is_some())
}

fn raise(soft: u64, to: u64, hard: u64) -> u64 {
    match setrlimit(Resource::RLIMIT_NOFILE, to, hard) {
        Ok(()) => to,
        Err(_) => soft,
    }
}

/// Returns each listener's share of `open_files`, between 1 and `wanted`.
fn connections_per_listener(open_files: u64, listeners: u64, wanted: usize) -> usize {
    let each = open_files.saturating_sub(RESERVED) / listeners;
    usize::try_from(each).unwrap_or(usize::MAX).clamp(1, wanted)
}

/// Returns how many connections may wait at each listener for callers: its share of the descriptors that no slot
/// needs, up to `slots`.
fn waiting_per_listener(open_files: u64, listeners: u64, slots: usize) -> usize {
    let for_peers = PEER_LISTENERS * slots.min(PEER_CONNECTIONS_MAX) as u64;
    let each = open_files.saturating_sub(RESERVED + for_peers) / (listeners - PEER_LISTENERS);
    usize::try_from(each)
        .unwrap_or(usize::MAX)
        .saturating_sub(slots)
        .min(slots)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_connections_use_only_spare_descriptors() {
        assert_eq!(waiting_per_listener(65_536, LISTENERS, 10_000), 10_000);
        assert_eq!(waiting_per_listener(0, LISTENERS, 1), 0);
        for open_files in [1_024, 4_096, 20_000, 65_536] {
            for listeners in LISTENERS..=LISTENERS + 2 {
                let slots = connections_per_listener(open_files, listeners, 10_000);
                let waiting = waiting_per_listener(open_files, listeners, slots);
                let for_callers = (listeners - PEER_LISTENERS) * (slots + waiting) as u64;
                let for_peers = PEER_LISTENERS * slots.min(PEER_CONNECTIONS_MAX) as u64;
                assert!(
                    RESERVED + for_callers + for_peers <= open_files,
                    "{open_files} {listeners}"
                );
            }
        }
    }

    #[test]
    fn connection_limit_leaves_descriptors_for_storage() {
        assert_eq!(connections_per_listener(1_000_000, LISTENERS, 10_000), 10_000);
        assert_eq!(connections_per_listener(1_024, LISTENERS, 10_000), 102);
        assert_eq!(connections_per_listener(512, LISTENERS, 10_000), 1);
        assert_eq!(connections_per_listener(0, LISTENERS, 10_000), 1);
        for open_files in [1_024, 4_096, 65_536] {
            assert!(
                connections_per_listener(open_files, LISTENERS, 10_000) as u64 * LISTENERS + RESERVED
                    <= open_files
            );
        }
    }
}
