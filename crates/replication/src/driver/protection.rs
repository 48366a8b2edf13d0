//! The leader's task for protected accounts. It converts their existing keys, and releases copies that are no longer wanted.

use super::council::propose;
use super::{Shared, idle_scan_interval};
use kms_domain::limits::KEYS_PER_SETTLEMENT_MAX;
use kms_domain::model::command::{PauseGrants, ProtectKeys};
use kms_domain::{Command, State};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The task pauses while a reachable partner has this many records to accept, so that callers' changes do not queue
/// behind a conversion.
const BACKLOG_RECORDS_MAX: usize = 500;
const BACKLOG_PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn maintain(shared: Arc<Shared>) {
    let mut settled = None;
    let mut scanned_at = Instant::now();
    loop {
        sleep(shared.limits.poll_interval).await;
        resume_grants(&shared).await;

        let state = shared.region.state();
        let accounts: Vec<_> = state.protected_accounts().cloned().collect();
        let default = state.default_partners().cloned();
        let is_unused = accounts.is_empty() && default.is_none() && state.generation() == 0;
        if !shared.region.leads() || state.check_fence().is_err() || is_unused {
            settled = None;
            continue;
        }

        let may_convert = may_convert(&shared, &state);
        let may_identify = all_sites_are_served(&shared, &state);
        let inputs = Some((
            accounts,
            // The default applies to an account from the moment its record arrives.
            default.map(|partners| (partners, state.accounts().len())),
            (may_convert, may_identify),
            state.newest_resolution().map(|newest| newest.number),
        ));
        // The keys are also scanned although no setting has changed, for example to find those that have failed back.
        if settled == inputs && scanned_at.elapsed() < idle_scan_interval(&state) {
            continue;
        }

        let scan = move || -> Vec<_> {
            let due = state.keys().filter(|key| {
                let is_due = (may_convert || !state.is_convertible(key)) && state.needs_protection_step(key);
                is_due || (may_identify && state.lacks_deletion_id(key))
            });
            due.map(|key| key.name).collect()
        };
        let keys = tokio::task::spawn_blocking(scan).await.unwrap_or_default();
        settled = if keys.is_empty() { inputs } else { None };
        scanned_at = Instant::now();

        for batch in keys.chunks(KEYS_PER_SETTLEMENT_MAX) {
            while has_backlog(&shared) {
                sleep(BACKLOG_PAUSE).await;
            }
            if !shared.region.leads() || may_convert != self::may_convert(&shared, &shared.region.state()) {
                break;
            }

            let command = Command::ProtectKeys(ProtectKeys { keys: batch.to_vec() });
            if let Err(error) = propose(&shared, command, Instant::now() + shared.limits.region_timeout).await
            {
                tracing::warn!(%error, "failed to update protected keys; will retry");
                break;
            }
        }
    }
}

/// Resumes the replication of grants to each peer that responds at a served level. A stored state can have it paused.
async fn resume_grants(shared: &Shared) {
    if !shared.region.leads() {
        return;
    }

    let state = shared.region.state();
    let paused: Vec<_> = state
        .sites()
        .filter(|peer| !state.shares_grants_with(&peer.name))
        .collect();
    for peer in paused {
        if !shared.responds(&peer.name) {
            continue;
        }

        let command = Command::PauseGrants(PauseGrants {
            peer: peer.name.clone(),
            pauses: false,
        });
        if let Err(error) = propose(shared, command, Instant::now() + shared.limits.region_timeout).await {
            tracing::warn!(peer = %peer.name, %error, "failed to resume the replication of grants; will retry");
        }
    }
}

/// Whether every member that is not lost responds. A restored region needs them all to confirm a conversion.
fn may_convert(shared: &Shared, state: &State) -> bool {
    state
        .peers()
        .filter(|peer| state.is_member(&peer.name) && !state.is_lost(&peer.name))
        .all(|peer| shared.responds(&peer.name))
}

/// Whether every other site in the council has reported a served level. A stored deletion without an id is shipped with
/// one only once, so that must wait until every copy, even a lost one, can answer with a cancellation.
fn all_sites_are_served(shared: &Shared, state: &State) -> bool {
    state
        .sites()
        .filter(|peer| state.is_member(&peer.name))
        .all(|peer| shared.levels.is_served(peer))
}

/// Grants do not count, because they are shipped last and may be waiting for this task.
fn has_backlog(shared: &Shared) -> bool {
    let state = shared.region.state();
    state.sites().any(|peer| {
        let mut records = state
            .outbox_of(&peer.name, None)
            .take_while(|row| row.record.key_of_grants().is_none())
            .filter(|row| row.refusal.is_none());
        shared.heartbeats.client_of(&peer.name).is_some() && records.nth(BACKLOG_RECORDS_MAX).is_some()
    })
}
