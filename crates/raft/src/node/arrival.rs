//! Waits, after a start, until the other members can call this node.
//!
//! A node can serve before that, because it calls the leader itself. But if its address has changed and DNS still
//! returns the old one, the region loses its quorum as soon as another node stops.

use tokio::time::Instant;

use super::Node;
use crate::settings::PROBE_INTERVAL;

impl Node {
    /// Returns once every member that responds to this node's probes reports that it reaches this node. It does not
    /// wait for a member that is down, and it has no time limit.
    pub async fn wait_until_reached(&self) {
        let core = &self.inner.core;
        // A report may be about this node's previous process, and this node's first probe may still be in flight.
        // Within this time, a probe in each direction ends.
        let settling_time = 2 * PROBE_INTERVAL + core.settings.fault_limit();
        let mut reached_since = Instant::now();
        let mut logged = Vec::new();

        loop {
            let members = core.links().members_that_cannot_call();
            if members.is_empty() {
                if reached_since.elapsed() >= settling_time {
                    break;
                }
            } else {
                if members != logged {
                    tracing::info!(?members, "these members cannot reach this node yet");
                    logged = members;
                }
                reached_since = Instant::now();
            }

            tokio::time::sleep(PROBE_INTERVAL / 2).await;
        }

        if !logged.is_empty() {
            tracing::info!("all running members reach this node");
        }
    }
}
