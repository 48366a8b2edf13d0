//! The leader's periodic duties: advancing log time, rotating keys, renewing the region's HPKE key,
//! applying accepted revocations and raising the feature level.
//!
//! The leader finds this work by polling the state once a second, so none is lost when leadership changes or
//! an effect is dropped. This module also has `apply_effects`, which runs on every node.

mod effects;
mod feature_level;
mod lost_revocations;
mod pulse;
mod renewal;
mod rotation;

pub use effects::apply_effects;

use feature_level::LevelRaiser;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, Guard, Proposal};
use kms_keyring::Keyring;
use kms_platform::clock::Clock;
use kms_raft::{Node, ProposeError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

/// How often the leader checks for work.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for one of the leader's own proposals.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to the task that runs the duties.
pub struct Duties {
    stop: CancellationToken,
}

impl Duties {
    /// Cancels the task.
    pub fn stop(&self) {
        self.stop.cancel();
    }
}

/// The parts of the node that the leader's duties use.
pub struct Leader {
    /// This node's member of the region's Raft group.
    pub raft: Node,
    /// The driver that replicates to other regions.
    pub replication: kms_replication::Handle,
    /// The root key, and the region's keys that it protects.
    pub keyring: Arc<Keyring>,
    /// The wall clock.
    pub clock: Clock,
}

impl Leader {
    /// Starts the duties. They do nothing while this node is not the leader, or its region is below the floor.
    pub fn start(self) -> Duties {
        let stop = CancellationToken::new();
        tokio::spawn(stop.clone().run_until_cancelled_owned(run_duties(self)));
        Duties { stop }
    }
}

async fn run_duties(leader: Leader) {
    leader.raft.await_floor().await;

    let mut tick = interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut level_raiser = LevelRaiser::default();
    loop {
        tick.tick().await;
        if !leader.raft.is_leader() || leader.raft.view().state.region().is_none() {
            continue;
        }
        pulse::propose_if_needed(&leader).await;
        lost_revocations::apply_accepted(&leader).await;
        rotation::rotate_due(&leader).await;
        renewal::renew_hpke_key(&leader).await;
        level_raiser.raise_if_ready(&leader).await;
    }
}

/// Proposes a command if this node is still the leader. These commands are idempotent, so after an unknown
/// outcome the next poll can safely propose them again.
async fn propose(leader: &Leader, guard: Guard, command: Command) {
    propose_at(&leader.raft, leader.clock.now(), guard, command).await;
}

/// Like [`propose`], for other tasks. Returns whether the command is known to have succeeded.
pub(crate) async fn propose_at(raft: &Node, time: Timestamp, guard: Guard, command: Command) -> bool {
    let proposal = Proposal {
        time,
        principal: None,
        request: None,
        guard,
        command,
    };
    let applied = raft
        .propose_as_leader(&proposal, Instant::now() + PROPOSAL_TIMEOUT)
        .await;
    match applied.map(|applied| applied.reply) {
        Ok(Ok(_)) => return true,
        Ok(Err(refusal)) => tracing::warn!(%refusal, "a periodic command of the leader was rejected"),
        Err(ProposeError::NotLeader { .. }) => {}
        Err(error) => tracing::warn!(%error, "the outcome of a periodic command of the leader is unknown"),
    }
    false
}
