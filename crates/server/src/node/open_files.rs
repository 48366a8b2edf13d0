//! Divides the process's file descriptors between connections and storage.
//!
//! A flood of connections must never leave the log or a snapshot without a descriptor, because a failed write
//! stops the node.

use kms_platform::config::Config;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The descriptors reserved for storage, outgoing connections, metrics, probes and the runtime.
const RESERVED: u64 = 512;

/// The listeners that share the remaining descriptors: client, HTTP, admin, Raft and replication. The XKS proxy
/// and KMIP add one each.
const LISTENERS: u64 = 5;

/// Raises the open file limit as far as needed and permitted. Returns how many connections each listener may
/// have: the configured number, or fewer if the limit is too low.
pub(super) fn connections_allowed(config: &Config) -> usize {
    let wanted = config.limits.connections_max;
    let listeners = LISTENERS + u64::from(config.xks.is_some()) + u64::from(config.kmip.is_some());
    let needed = RESERVED + listeners * wanted as u64;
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

#[cfg(test)]
mod tests {
    use super::*;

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
