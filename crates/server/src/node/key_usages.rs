//! Writes the last use of each key to the log, in batches.

use kms_domain::model::command::NoteKeyUsage;
use kms_domain::model::key::KeyName;
use kms_domain::{Command, Proposal};
use kms_platform::clock::Clock;
use kms_raft::Node;
use kms_service::usage::{FLUSH_INTERVAL, KeyUsages};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

/// The timeout for proposing one batch.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for one batch during shutdown. It is short so that a lost quorum does not delay the exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout for all batches during shutdown.
const SHUTDOWN_TOTAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Flushes the pending uses periodically until the node stops. Each flush continues where the last one stopped.
pub(super) async fn flush_periodically(raft: Node, clock: Clock, usage: Arc<KeyUsages>) {
    let mut tick = interval_at(Instant::now() + FLUSH_INTERVAL, FLUSH_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut after = None;
    loop {
        tick.tick().await;
        after = flush(
            &raft,
            &clock,
            &usage,
            after,
            usage.keys_per_flush(),
            PROPOSAL_TIMEOUT,
        )
        .await;
    }
}

/// Flushes the pending uses once more before the node stops.
pub(super) async fn flush_at_shutdown(raft: &Node, clock: &Clock, usage: &KeyUsages) {
    let flushing = flush(raft, clock, usage, None, usize::MAX, SHUTDOWN_TIMEOUT);
    if tokio::time::timeout(SHUTDOWN_TOTAL_TIMEOUT, flushing)
        .await
        .is_err()
    {
        tracing::warn!("the last uses of some keys were not recorded before the shutdown");
    }
}

/// Proposes the pending uses of about `keys_max` keys that follow `after`, and returns where the next flush starts.
///
/// A batch that fails stays pending. Applying a batch twice is harmless, because the newest use of a key wins.
async fn flush(
    raft: &Node,
    clock: &Clock,
    usage: &KeyUsages,
    mut after: Option<KeyName>,
    keys_max: usize,
    timeout: Duration,
) -> Option<KeyName> {
    let mut keys = 0;
    while keys < keys_max {
        let usages = usage.batch(after.as_ref());
        let last = usages.last()?.key;

        let proposal = Proposal::internal(
            clock.now(),
            Command::NoteKeyUsage(NoteKeyUsage {
                usages: usages.clone(),
            }),
        );
        match raft.propose(&proposal, Instant::now() + timeout).await {
            Ok(applied) => match applied.reply {
                Ok(_) => usage.mark_flushed(&usages),
                Err(refusal) => tracing::warn!(%refusal, "a batch of key uses was rejected"),
            },
            Err(error) => {
                tracing::debug!(%error, "cannot record the last use of keys; will retry");
                break;
            }
        }

        after = Some(last);
        keys += usages.len();
    }
    after
}
