//! Tracks whether the node is ready to serve requests.
//!
//! A node is ready when it is in contact with a quorum, has replayed its log, has caught up with peer
//! regions, has the region's root key, can write its audit trail, and is not shutting down.

use kms_domain::State;
use kms_raft::{Leadership, Node};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::audit::Audit;
use crate::keyring::Keyring;

/// The timeout for one attempt to wait for log recovery.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay between two such attempts.
const RECOVERY_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Whether the node is serving requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadinessStatus {
    /// The node is serving.
    Serving,
    /// The node is not serving, for the given reason.
    NotServing(String),
}

/// A shared handle for reading and watching the node's readiness.
#[derive(Clone)]
pub struct Readiness {
    status: Arc<watch::Sender<ReadinessStatus>>,
    closing: Arc<AtomicBool>,
}

impl Default for Readiness {
    fn default() -> Self {
        let (status, _) = watch::channel(not_serving("the node is starting"));
        Self {
            status: Arc::new(status),
            closing: Arc::default(),
        }
    }
}

impl Readiness {
    /// Returns the current status.
    pub fn status(&self) -> ReadinessStatus {
        self.status.borrow().clone()
    }

    /// Subscribes to changes of the status.
    pub fn watch(&self) -> watch::Receiver<ReadinessStatus> {
        self.status.subscribe()
    }

    /// Marks the node as not serving and ignores all later updates, so that a leadership change during
    /// shutdown cannot attract clients again.
    pub(super) fn close(&self) {
        let last = not_serving("the node is shutting down");
        self.closing.store(true, Ordering::SeqCst);
        self.status.send_if_modified(|current| replace(current, last));
    }

    pub(super) fn set(&self, status: ReadinessStatus) {
        // The flag is read under the channel's lock, so no update can overwrite the status that `close` sets.
        self.status
            .send_if_modified(|current| !self.closing.load(Ordering::SeqCst) && replace(current, status));
    }
}

fn replace(current: &mut ReadinessStatus, status: ReadinessStatus) -> bool {
    let changed = *current != status;
    if changed {
        match &status {
            ReadinessStatus::Serving => tracing::info!("serving"),
            ReadinessStatus::NotServing(reason) => tracing::info!(%reason, "not serving"),
        }
        *current = status;
    }
    changed
}

fn not_serving(reason: &str) -> ReadinessStatus {
    ReadinessStatus::NotServing(reason.to_owned())
}

/// Updates `readiness` whenever its conditions change, until the node stops.
pub(super) async fn follow(
    node: Node,
    replication: kms_replication::Handle,
    keyring: Arc<Keyring>,
    audit: Arc<Audit>,
    readiness: Readiness,
) {
    let mut leadership = node.watch_leadership();
    let mut views = node.watch_views();
    let mut recovering = pin!(recover(&node));
    let mut recovered = false;
    let mut catching_up = pin!(replication.catch_up());
    let mut caught_up = false;
    let mut root_key_verified = false;
    loop {
        let current = *leadership.borrow_and_update();
        let view = Arc::clone(&views.borrow_and_update());
        let root_key_check = match root_key_verified {
            true => Ok(()),
            false => keyring
                .check_root_key(&view.state)
                .map_err(|error| error.to_string()),
        };
        root_key_verified = root_key_check.is_ok();
        let conditions = Conditions {
            leadership: current,
            quorum: node.has_quorum(),
            exclusion: node.exclusion().map(|why| why.to_string()),
            recovered,
            caught_up,
            audit_problem: audit.problem(),
        };
        readiness.set(evaluate(conditions, &view.state, root_key_check));
        // After the root key is verified, new views cannot change the result.
        let changed = tokio::select! {
            () = &mut recovering, if !recovered => {
                recovered = true;
                Ok(())
            }
            () = &mut catching_up, if !caught_up => {
                caught_up = true;
                Ok(())
            }
            changed = leadership.changed() => changed,
            changed = views.changed(), if !root_key_verified && recovered => changed,
            // No event signals a lost quorum, so check again once per lease period.
            () = tokio::time::sleep(node.lease()) => Ok(()),
        };
        if changed.is_err() {
            return;
        }
    }
}

async fn recover(node: &Node) {
    while node
        .wait_for_recovery(Instant::now() + RECOVERY_TIMEOUT)
        .await
        .is_err()
    {
        tokio::time::sleep(RECOVERY_RETRY_DELAY).await;
    }
}

/// The inputs to the readiness decision, apart from the state and the root key.
struct Conditions {
    leadership: Leadership,
    /// Whether this node is in contact with a quorum, directly or through the leader.
    quorum: bool,
    /// The reason that another member gave for not accepting this node, if any.
    exclusion: Option<String>,
    /// Whether the node has applied the entries that were committed before it started.
    recovered: bool,
    /// Whether the node has finished waiting for pending changes from peer regions.
    caught_up: bool,
    /// The reason why the audit trail cannot be written, if any.
    audit_problem: Option<String>,
}

/// Decides the readiness status. `root_key_check` is the result of unwrapping the region's wrapping key with
/// this node's root key.
fn evaluate(conditions: Conditions, state: &State, root_key_check: Result<(), String>) -> ReadinessStatus {
    // Report an exclusion first: it is the cause of every other unmet condition.
    if !conditions.quorum
        && let Some(why) = conditions.exclusion
    {
        return ReadinessStatus::NotServing(why);
    }
    if state.region().is_none() {
        return not_serving(
            "the region has not been bootstrapped, or this node has not received its state yet",
        );
    }
    if let Err(reason) = root_key_check {
        return ReadinessStatus::NotServing(format!(
            "this node's root key cannot decrypt the region's wrapping key: {reason}"
        ));
    }
    if let Some(reason) = conditions.audit_problem {
        return ReadinessStatus::NotServing(reason);
    }
    match conditions.leadership.leader {
        None => not_serving("no leader is known"),
        Some(_) if conditions.quorum && conditions.recovered => match conditions.caught_up {
            true => ReadinessStatus::Serving,
            false => not_serving(
                "this node has just started and is waiting up to 5 s for changes from peer regions",
            ),
        },
        Some(_) if conditions.quorum => {
            not_serving("this node is still replaying the log entries committed before it started")
        }
        Some(_) if conditions.leadership.leads => {
            not_serving("no quorum: this node cannot reach a majority of the region's voters")
        }
        Some(leader) => ReadinessStatus::NotServing(format!("no contact with the leader, node {leader}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::bootstrapped_state;

    const FOLLOWER: Leadership = Leadership {
        term: 1,
        leader: Some(2),
        leads: false,
    };

    fn reason(status: ReadinessStatus) -> String {
        match status {
            ReadinessStatus::Serving => String::new(),
            ReadinessStatus::NotServing(reason) => reason,
        }
    }

    fn conditions(leadership: Leadership, quorum: bool) -> Conditions {
        Conditions {
            leadership,
            quorum,
            exclusion: None,
            recovered: true,
            caught_up: true,
            audit_problem: None,
        }
    }

    #[test]
    fn node_serves_with_region_root_key_and_leader() {
        assert_eq!(
            evaluate(conditions(FOLLOWER, true), &bootstrapped_state(), Ok(())),
            ReadinessStatus::Serving
        );
    }

    #[test]
    fn reason_names_the_unmet_condition() {
        let founded = bootstrapped_state();
        let no_region = evaluate(conditions(FOLLOWER, true), &State::default(), Ok(()));
        assert!(reason(no_region).contains("bootstrapped"));
        let other_root_key = evaluate(
            conditions(FOLLOWER, true),
            &founded,
            Err("it does not open".to_owned()),
        );
        assert!(reason(other_root_key).contains("root key"));
        let no_leader = evaluate(
            conditions(
                Leadership {
                    leader: None,
                    ..FOLLOWER
                },
                true,
            ),
            &founded,
            Ok(()),
        );
        assert!(reason(no_leader).contains("leader"));
        let silent_leader = evaluate(conditions(FOLLOWER, false), &founded, Ok(()));
        assert!(reason(silent_leader).contains("node 2"));
        let leads = Leadership {
            leads: true,
            ..FOLLOWER
        };
        let silent_followers = evaluate(conditions(leads, false), &founded, Ok(()));
        assert!(reason(silent_followers).contains("majority"));
        let recovering = Conditions {
            recovered: false,
            ..conditions(FOLLOWER, true)
        };
        assert!(reason(evaluate(recovering, &founded, Ok(()))).contains("still replaying"));
        let audit_problem = Conditions {
            audit_problem: Some("no space left".to_owned()),
            ..conditions(FOLLOWER, true)
        };
        assert_eq!(reason(evaluate(audit_problem, &founded, Ok(()))), "no space left");
    }

    #[test]
    fn excluded_node_reports_its_exclusion_first() {
        for state in [State::default(), bootstrapped_state()] {
            let excluded = Conditions {
                exclusion: Some("it was removed".to_owned()),
                ..conditions(FOLLOWER, false)
            };
            assert_eq!(reason(evaluate(excluded, &state, Ok(()))), "it was removed");
        }
        // One member's rejection does not stop a node that is in contact with its leader.
        let connected = Conditions {
            exclusion: Some("it was removed".to_owned()),
            ..conditions(FOLLOWER, true)
        };
        assert_eq!(
            evaluate(connected, &bootstrapped_state(), Ok(())),
            ReadinessStatus::Serving
        );
    }

    #[test]
    fn closing_node_never_serves_again() {
        let readiness = Readiness::default();
        readiness.set(ReadinessStatus::Serving);
        readiness.close();
        readiness.set(ReadinessStatus::Serving);
        assert!(reason(readiness.status()).contains("shutting down"));
    }
}
