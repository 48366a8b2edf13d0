//! Gets each change that another site must not miss to that site, or else to a majority of the council.
//! [`kms_domain::model::parcels`] describes the queue and the parcels.

mod collecting;
mod key_records;
pub(crate) mod packing;
mod sending;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kms_domain::model::parcels::SetRecipients;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, State};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::council::propose;
use super::{Handle, Shared};
pub(crate) use collecting::{apply_parcels, collect_before_adopting};
pub(crate) use key_records::{compare_records, uncompared_partner};

/// How long the changes for a partner that responds may fail to arrive before status reports it.
const UNSHARED_MAX: Duration = Duration::from_secs(15);

/// Runs the leader's tasks. Never returns.
pub(super) async fn maintain(shared: Arc<Shared>) {
    let mut tasks = JoinSet::new();
    tasks.spawn(collecting::maintain(Arc::clone(&shared)));
    let mut running = BTreeSet::new();

    loop {
        sleep(shared.limits.poll_interval / 5).await;
        let Some(state) = leading_state(&shared) else {
            continue;
        };

        update_recipients(&shared, &state).await;
        for site in state.sites().filter(|site| running.insert(site.name.clone())) {
            tasks.spawn(sending::deliver(Arc::clone(&shared), site.name.clone()));
            tasks.spawn(sending::leave(Arc::clone(&shared), site.name.clone()));
        }
    }
}

/// Returns the state if this node is to send and collect parcels.
fn leading_state(shared: &Shared) -> Option<Arc<State>> {
    Some(shared.region.state()).filter(|state| shared.region.leads() && state.exchanges_parcels())
}

/// Queues changes for each site, from the moment at which it is known to accept parcels.
async fn update_recipients(shared: &Shared, state: &State) {
    // A site may have been restored at a lower level, and an exchange tells the state machine that it has this one.
    let row_of = |peer: &PeerRegion| state.exchanges().find(|row| row.peer == peer.name);
    let was_recipient =
        |peer: &PeerRegion| row_of(peer).is_some_and(|row| row.incarnation == peer.incarnation);
    let awaits_level = |peer: &PeerRegion| {
        row_of(peer).is_some() && !was_recipient(peer) && shared.levels.of(peer).is_none()
    };
    if state.sites().any(|peer| awaits_level(peer)) {
        return;
    }

    let sites: Vec<RegionName> = state
        .sites()
        .filter(|peer| was_recipient(peer) || shared.levels.is_served(peer))
        .map(|peer| peer.name.clone())
        .collect();

    let is_partner = |site: &RegionName| shared.partners.contains(site);
    let is_current = |site| {
        state
            .exchange(site)
            .is_some_and(|row| row.is_partner == is_partner(site))
    };
    if sites.len() == state.exchanges().count() && sites.iter().all(is_current) {
        return;
    }

    let partners = sites.iter().filter(|site| is_partner(site)).cloned().collect();
    let command = Command::SetRecipients(SetRecipients { sites, partners });
    if let Err(error) = propose(shared, command, Instant::now() + shared.limits.region_timeout).await {
        tracing::warn!(%error, "failed to record the recipients of parcels; will retry");
        sleep(shared.limits.poll_interval).await;
    }
}

/// The members other than `site` that can hold its parcels, as far as this node knows.
fn holders<'a>(
    shared: &'a Shared,
    state: &'a State,
    site: &'a RegionName,
) -> impl Iterator<Item = &'a Arc<PeerRegion>> {
    state
        .other_members()
        .filter(move |peer| peer.name != *site && shared.may_reach(&peer.name))
}

impl Handle {
    /// Waits briefly until each site, or else a majority of the council, has the changes of the log entry at
    /// `log_index`. They may be revocations, so the call succeeds in any case.
    pub async fn await_majority(&self, log_index: u64, deadline: Instant) {
        let shared = &self.shared;
        let state = shared.region.state();
        if !state.exchanges_parcels() {
            return;
        }

        // Without a council, the other peers of a site that is no partner need not be paired with it.
        let is_possible = |site: &RegionName| {
            let has_holders = state.is_council_member() || shared.partners.contains(site);
            shared.may_reach(site)
                || (has_holders && state.is_majority_with(holders(shared, &state, site).count()))
        };
        let awaited: Vec<(RegionName, u64)> = state
            .exchanges()
            .filter(|row| row.newest_index >= log_index && is_possible(&row.peer))
            .map(|row| (row.peer.clone(), row.newest))
            .collect();

        let is_shared = |state: &State| {
            awaited.iter().all(|(site, newest)| {
                state
                    .oldest_unshared_change(site)
                    .is_none_or(|oldest| oldest > *newest)
            })
        };
        self.await_sharing(is_shared, deadline).await;
    }

    /// Returns the partners that lack changes which no majority holds for them. Only the leader knows of any.
    pub fn undelivered_partners(&self, state: &State) -> Vec<String> {
        let shared = &self.shared;
        let is_undelivered = |partner: &&RegionName| {
            let failing_since = shared
                .partners
                .update(partner, |row| row.unshared_since)
                .flatten();
            state.oldest_unshared_change(partner).is_some()
                && failing_since
                    .is_some_and(|since| !shared.responds(partner) || since.elapsed() >= UNSHARED_MAX)
        };
        let partners = shared.partners.names().filter(is_undelivered);
        partners.map(ToString::to_string).collect()
    }
}
