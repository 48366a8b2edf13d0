//! Tracks whether the node is ready to serve requests.
//!
//! A node is ready when a call would succeed: its linearizable reads succeed, its disks complete writes, it has
//! caught up with peer regions and its backup store, it has the region's root key, its certificates for callers have not expired,
//! no steadier clock contradicts its own, and it is not shutting down.

use super::Running;
use kms_domain::State;
use kms_platform::readiness::{ReadinessStatus, not_serving};
use kms_raft::ReadHealth;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How often the conditions that signal no change, such as a hung disk, are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Updates `readiness` whenever its conditions change, until the node stops.
pub(super) async fn follow(running: Arc<Running>, mut clock_problem: watch::Receiver<Option<String>>) {
    let Running {
        raft: node,
        replication,
        keyring,
        audit,
        tls,
        readiness,
        ..
    } = &*running;
    let mut reads = node.watch_read_health();
    let mut views = node.watch_views();
    let mut catching_up = pin!(catch_up(&running));
    let mut caught_up = false;
    let mut root_key_verified = false;

    loop {
        let reads_succeed = *reads.borrow_and_update() == ReadHealth::Working;
        let view = Arc::clone(&views.borrow_and_update());
        let root_key_check = if root_key_verified {
            Ok(())
        } else {
            keyring
                .check_root_key(&view.state)
                .map_err(|error| error.to_string())
        };
        root_key_verified = root_key_check.is_ok();

        let conditions = Conditions {
            reads_succeed,
            outage: node.outage(),
            exclusion: node.exclusion().map(|why| why.to_string()),
            caught_up,
            audit_problem: audit.problem(),
            clock_problem: clock_problem.borrow_and_update().clone(),
            expired_listener: tls.expired_for_callers(),
        };
        readiness.set_outdated(
            view.state.check_fence().is_err() || replication.superseded_by(&view.state).is_some(),
        );
        readiness.set_outage(fault(&conditions, &view.state, &root_key_check));
        readiness.set(evaluate(conditions, &view.state, &root_key_check));

        // After the root key is verified, only the fence depends on the view, and polling notices that.
        let changed = tokio::select! {
            () = &mut catching_up, if !caught_up => {
                caught_up = true;
                Ok(())
            }
            changed = reads.changed() => changed,
            changed = clock_problem.changed() => changed,
            changed = views.changed(), if !root_key_verified && reads_succeed => changed,
            () = tokio::time::sleep(CHECK_INTERVAL) => Ok(()),
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Waits until the node has asked the peer regions and its backup store for what it has missed.
async fn catch_up(running: &Running) {
    running.replication.catch_up().await;
    if let Some(backups) = &running.backups {
        drop(
            backups
                .watch_first_check()
                .wait_for(|is_checked| *is_checked)
                .await,
        );
    }
}

/// The inputs to the readiness decision, apart from the state and the root key.
struct Conditions {
    /// Whether a linearizable read has succeeded recently. The first one also proves that the log is replayed.
    reads_succeed: bool,
    /// The reason why the node turns callers away, if it does.
    outage: Option<String>,
    /// The reason that another member gave for not accepting this node, if any.
    exclusion: Option<String>,
    /// Whether the node has finished waiting for the peer regions and its backup store.
    caught_up: bool,
    /// The reason why the audit trail cannot be written, if any.
    audit_problem: Option<String>,
    /// The reason why this node's clock is in doubt, if any.
    clock_problem: Option<String>,
    /// A listener for callers whose certificate has expired, if any.
    expired_listener: Option<&'static str>,
}

/// Decides the readiness status. `root_key_check` is the result of unwrapping the region's wrapping key with
/// this node's root key.
fn evaluate(conditions: Conditions, state: &State, root_key_check: &Result<(), String>) -> ReadinessStatus {
    if let Some(reason) = fault(&conditions, state, root_key_check) {
        return ReadinessStatus::NotServing(reason);
    }
    if !conditions.reads_succeed {
        return not_serving("this node has just started, and is waiting for a leader or replaying its log");
    }
    if !conditions.caught_up {
        return not_serving(
            "this node has just started and is asking the other regions for the revocations that it has missed",
        );
    }
    conditions
        .clock_problem
        .map_or(ReadinessStatus::Serving, ReadinessStatus::NotServing)
}

/// Returns a reason not to serve that, unlike the waits after a start, does not end by itself.
fn fault(conditions: &Conditions, state: &State, root_key_check: &Result<(), String>) -> Option<String> {
    // Report an exclusion first: it is the cause of every other unmet condition.
    if !conditions.reads_succeed && conditions.exclusion.is_some() {
        return conditions.exclusion.clone();
    }
    if let Some(listener) = conditions.expired_listener {
        return Some(format!("this node's {listener} certificate has expired"));
    }
    if state.region().is_none() {
        return Some(
            "the region has not been bootstrapped, or this node has not received its state yet".to_owned(),
        );
    }
    if let Err(reason) = root_key_check {
        return Some(format!(
            "this node's root key cannot decrypt the region's wrapping key: {reason}"
        ));
    }
    conditions
        .audit_problem
        .clone()
        .or_else(|| conditions.outage.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_keyring::testing::bootstrapped_state;
    use kms_platform::readiness::Readiness;

    fn reason(status: ReadinessStatus) -> String {
        match status {
            ReadinessStatus::Serving => String::new(),
            ReadinessStatus::NotServing(reason) => reason,
        }
    }

    fn conditions(reads_succeed: bool) -> Conditions {
        Conditions {
            reads_succeed,
            outage: None,
            exclusion: None,
            caught_up: true,
            audit_problem: None,
            clock_problem: None,
            expired_listener: None,
        }
    }

    #[test]
    fn node_serves_with_region_root_key_and_reads() {
        assert_eq!(
            evaluate(conditions(true), &bootstrapped_state(), &Ok(())),
            ReadinessStatus::Serving
        );
    }

    #[test]
    fn reason_names_the_unmet_condition() {
        let founded = bootstrapped_state();
        let no_region = evaluate(conditions(true), &State::default(), &Ok(()));
        assert!(reason(no_region).contains("bootstrapped"));
        let other_root_key = evaluate(conditions(true), &founded, &Err("it does not open".to_owned()));
        assert!(reason(other_root_key).contains("root key"));
        assert!(reason(evaluate(conditions(false), &founded, &Ok(()))).contains("replaying"));
        let hung_disk = Conditions {
            outage: Some("the disk hangs".to_owned()),
            ..conditions(true)
        };
        assert_eq!(reason(evaluate(hung_disk, &founded, &Ok(()))), "the disk hangs");
        let audit_problem = Conditions {
            audit_problem: Some("no space left".to_owned()),
            ..conditions(true)
        };
        assert_eq!(
            reason(evaluate(audit_problem, &founded, &Ok(()))),
            "no space left"
        );
    }

    #[test]
    fn excluded_node_reports_its_exclusion_first() {
        for state in [State::default(), bootstrapped_state()] {
            let excluded = Conditions {
                exclusion: Some("it was removed".to_owned()),
                ..conditions(false)
            };
            assert_eq!(reason(evaluate(excluded, &state, &Ok(()))), "it was removed");
        }
        // One member's rejection does not stop a node that is in contact with its leader.
        let connected = Conditions {
            exclusion: Some("it was removed".to_owned()),
            ..conditions(true)
        };
        assert_eq!(
            evaluate(connected, &bootstrapped_state(), &Ok(())),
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
