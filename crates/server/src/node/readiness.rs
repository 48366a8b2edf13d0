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
const RECOVERY_PATIENCE: Duration = Duration::from_secs(10);

/// Pause between two questions.
const RECOVERY_PAUSE: Duration = Duration::from_millis(200);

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
        let (status, _) = watch::channel(not("the node is starting"));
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
        let last = not("the node is shutting down");
        self.closing.store(true, Ordering::SeqCst);
        self.status.send_if_modified(|known| replace(known, last));
    }

    pub(super) fn set(&self, status: ReadinessStatus) {
        // Looked at under the lock of the value: what comes after the last word is dropped.
        self.status
            .send_if_modified(|known| !self.closing.load(Ordering::SeqCst) && replace(known, status));
    }
}

fn replace(known: &mut ReadinessStatus, status: ReadinessStatus) -> bool {
    let changed = *known != status;
    if changed {
        match &status {
            ReadinessStatus::Serving => tracing::info!("serving"),
            ReadinessStatus::NotServing(reason) => tracing::info!(%reason, "not serving"),
        }
        *known = status;
    }
    changed
}

fn not(reason: &str) -> ReadinessStatus {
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
    let mut proven = false;
    loop {
        let known = *leadership.borrow_and_update();
        let view = Arc::clone(&views.borrow_and_update());
        let proof = match proven {
            true => Ok(()),
            false => keyring.prove(&view.state).map_err(|error| error.to_string()),
        };
        proven = proof.is_ok();
        let hearing = Hearing {
            leadership: known,
            quorum: node.hears_quorum(),
            exclusion: node.exclusion().map(|why| why.to_string()),
            recovered,
            caught_up,
            unrecorded: audit.problem(),
        };
        readiness.set(judge(hearing, &view.state, proof));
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
            changed = views.changed(), if !proven && recovered => changed,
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
        .wait_for_recovery(Instant::now() + RECOVERY_PATIENCE)
        .await
        .is_err()
    {
        tokio::time::sleep(RECOVERY_PAUSE).await;
    }
}

/// What a node hears of its region.
struct Hearing {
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
    unrecorded: Option<String>,
}

/// `proof` says whether this node's root key opens the region's wrapping key, or why it does not.
fn judge(hearing: Hearing, state: &State, proof: Result<(), String>) -> ReadinessStatus {
    // What it lacks then it lacks for this reason, and nothing else helps.
    if !hearing.quorum
        && let Some(why) = hearing.exclusion
    {
        return ReadinessStatus::NotServing(why);
    }
    if state.region().is_none() {
        return not("the region has not been bootstrapped, or this node has not received its state yet");
    }
    if let Err(reason) = proof {
        return ReadinessStatus::NotServing(format!(
            "this node's root key cannot decrypt the region's wrapping key: {reason}"
        ));
    }
    if let Some(reason) = hearing.unrecorded {
        return ReadinessStatus::NotServing(reason);
    }
    match hearing.leadership.leader {
        None => not("no leader is known"),
        Some(_) if hearing.quorum && hearing.recovered => match hearing.caught_up {
            true => ReadinessStatus::Serving,
            false => not("this node has just started and is waiting up to 5 s for changes from peer regions"),
        },
        Some(_) if hearing.quorum => {
            not("this node is still replaying the log entries committed before it started")
        }
        Some(_) if hearing.leadership.leads => {
            not("no quorum: this node cannot reach a majority of the region's voters")
        }
        Some(leader) => ReadinessStatus::NotServing(format!("no contact with the leader, node {leader}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::founded_state;

    const LED: Leadership = Leadership {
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

    fn hearing(leadership: Leadership, quorum: bool) -> Hearing {
        Hearing {
            leadership,
            quorum,
            exclusion: None,
            recovered: true,
            caught_up: true,
            unrecorded: None,
        }
    }

    #[test]
    fn a_node_serves_when_it_has_a_region_its_root_key_and_a_leader() {
        assert_eq!(
            judge(hearing(LED, true), &founded_state(), Ok(())),
            ReadinessStatus::Serving
        );
    }

    #[test]
    fn whatever_is_missing_is_named() {
        let founded = founded_state();
        let no_region = judge(hearing(LED, true), &State::default(), Ok(()));
        assert!(reason(no_region).contains("bootstrapped"));
        let other_root_key = judge(hearing(LED, true), &founded, Err("it does not open".to_owned()));
        assert!(reason(other_root_key).contains("root key"));
        let no_leader = judge(
            hearing(Leadership { leader: None, ..LED }, true),
            &founded,
            Ok(()),
        );
        assert!(reason(no_leader).contains("leader"));
        let silent_leader = judge(hearing(LED, false), &founded, Ok(()));
        assert!(reason(silent_leader).contains("node 2"));
        let leads = Leadership { leads: true, ..LED };
        let silent_followers = judge(hearing(leads, false), &founded, Ok(()));
        assert!(reason(silent_followers).contains("majority"));
        let recovering = Hearing {
            recovered: false,
            ..hearing(LED, true)
        };
        assert!(reason(judge(recovering, &founded, Ok(()))).contains("still replaying"));
        let unrecorded = Hearing {
            unrecorded: Some("no space left".to_owned()),
            ..hearing(LED, true)
        };
        assert_eq!(reason(judge(unrecorded, &founded, Ok(()))), "no space left");
    }

    #[test]
    fn a_node_that_the_region_does_not_count_in_says_so_before_anything_else() {
        for state in [State::default(), founded_state()] {
            let excluded = Hearing {
                exclusion: Some("it was removed".to_owned()),
                ..hearing(LED, false)
            };
            assert_eq!(reason(judge(excluded, &state, Ok(()))), "it was removed");
        }
        // What one member says does not end a node that hears its leader.
        let heard = Hearing {
            exclusion: Some("it was removed".to_owned()),
            ..hearing(LED, true)
        };
        assert_eq!(judge(heard, &founded_state(), Ok(())), ReadinessStatus::Serving);
    }

    #[test]
    fn a_node_that_is_closing_never_serves_again() {
        let readiness = Readiness::default();
        readiness.set(ReadinessStatus::Serving);
        readiness.close();
        readiness.set(ReadinessStatus::Serving);
        assert!(reason(readiness.status()).contains("shutting down"));
    }
}
