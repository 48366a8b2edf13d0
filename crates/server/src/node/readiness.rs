//! Whether a node serves callers: it leads a majority or hears its leader, has recovered what it knew before it was
//! started, holds the root key of its region, and is not about to end.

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

/// How long one question for recovery may wait before it is asked again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause between two questions.
const RECOVERY_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Whether the node serves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadinessStatus {
    /// Calls are answered.
    Serving,
    /// They are not, for this reason.
    NotServing(String),
}

/// Tells everybody whether the node serves.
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
    /// Whether the node serves now.
    pub fn status(&self) -> ReadinessStatus {
        self.status.borrow().clone()
    }

    /// Tells of every change.
    pub fn watch(&self) -> watch::Receiver<ReadinessStatus> {
        self.status.subscribe()
    }

    /// Serves no more, whatever is found out later: the process ends, and its last change of leadership must not call
    /// callers back.
    pub(super) fn close(&self) {
        let last = not_serving("the node is shutting down");
        self.closing.store(true, Ordering::SeqCst);
        self.status.send_if_modified(|current| replace(current, last));
    }

    pub(super) fn set(&self, status: ReadinessStatus) {
        // Looked at under the lock of the value: what comes after the last word is dropped.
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

/// Keeps `readiness` true to the node, for ever.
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
            false => keyring.prove(&view.state).map_err(|error| error.to_string()),
        };
        root_key_verified = root_key_check.is_ok();
        let conditions = Conditions {
            leadership: current,
            quorum: node.hears_quorum(),
            exclusion: node.exclusion().map(|why| why.to_string()),
            recovered,
            caught_up,
            audit_problem: audit.problem(),
        };
        readiness.set(evaluate(conditions, &view.state, root_key_check));
        // Once the root key has proved itself, views change nothing any more.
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
            // Silence is announced by nobody.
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

/// What a node hears of its region.
struct Conditions {
    leadership: Leadership,
    /// Whether there is a quorum for it.
    quorum: bool,
    /// Why the region does not count it in, if it said so.
    exclusion: Option<String>,
    /// Whether it has again what it knew before it was started.
    recovered: bool,
    /// Whether it has finished waiting for the changes that peer regions had for it.
    caught_up: bool,
    /// Why it can put nothing on record.
    audit_problem: Option<String>,
}

/// `root_key_check` says whether this node's root key opens the region's wrapping key, or why it does not.
fn evaluate(conditions: Conditions, state: &State, root_key_check: Result<(), String>) -> ReadinessStatus {
    // What it lacks then it lacks for this reason, and nothing else helps.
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
    use crate::testing::founded_state;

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
            evaluate(conditions(FOLLOWER, true), &founded_state(), Ok(())),
            ReadinessStatus::Serving
        );
    }

    #[test]
    fn reason_names_the_unmet_condition() {
        let founded = founded_state();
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
        for state in [State::default(), founded_state()] {
            let excluded = Conditions {
                exclusion: Some("it was removed".to_owned()),
                ..conditions(FOLLOWER, false)
            };
            assert_eq!(reason(evaluate(excluded, &state, Ok(()))), "it was removed");
        }
        // What one member says does not end a node that hears its leader.
        let connected = Conditions {
            exclusion: Some("it was removed".to_owned()),
            ..conditions(FOLLOWER, true)
        };
        assert_eq!(
            evaluate(connected, &founded_state(), Ok(())),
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
