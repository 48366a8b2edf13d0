//! Finds the last use of keys at every site that may have served them, and names the sites and nodes that did not say.
//!
//! The log of a site has only some of the uses. The newest are still in its nodes' memory, and those that a stand-in has
//! served are in that site. A site records one use for each key, so the uses of a partner's copy of a multi-Region key
//! count whether or not it served them for this region.

mod condition;

pub use condition::LastUse;

use crate::Service;
use futures_util::future::join_all;
use kms_authz::has_copy_in;
use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::KeyUsageRow;
use kms_domain::vocabulary::{RegionName, Timestamp};
use kms_replication::{SiteUses, UnflushedUseSource};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for a member or a partner, which then counts as silent.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The same when a partner has asked, which must get the answer within its own wait.
const WAIT_FOR_PARTNER_MAX: Duration = Duration::from_millis(750);

/// The uses of some keys that this site's log may lack.
#[derive(Debug, Default)]
pub struct FoundUses {
    newest: BTreeMap<KeyName, KeyUsageRow>,
    /// The keys that may have a later use.
    incomplete: BTreeSet<KeyName>,
    /// A sentence for each site or node that did not report its uses.
    pub gaps: Vec<String>,
    /// Those sites, each with the node if only that was silent.
    silent: BTreeSet<(RegionName, Option<u64>)>,
}

impl FoundUses {
    /// The last known use of a key. A node forgets a use once it is in the log, so `state` must have been read after the
    /// search.
    pub fn last_use<'a>(&'a self, state: &'a State, key: &KeyName) -> Option<&'a KeyUsageRow> {
        let flushed = state.key_usage(key).map(AsRef::as_ref);
        flushed
            .into_iter()
            .chain(self.newest.get(key))
            .max_by_key(|used| used.at)
    }

    /// The time of the last use that the search itself has found.
    pub fn found_at(&self, key: &KeyName) -> Option<Timestamp> {
        self.newest.get(key).map(|used| used.at)
    }

    /// Whether every site and node that may have used the key has responded.
    pub fn is_complete(&self, key: &KeyName) -> bool {
        !self.incomplete.contains(key)
    }

    /// Adds what `site` has answered about `keys`, if it has.
    fn add(&mut self, site: &RegionName, keys: &[KeyName], answer: Option<SiteUses>) {
        let Some(SiteUses { uses, silent_nodes }) = answer else {
            self.gaps.push(format!(
                "{site} did not report its uses of keys, so a last use may be later"
            ));
            self.silent.insert((site.clone(), None));
            self.incomplete.extend(keys);
            return;
        };

        for used in uses {
            if self.found_at(&used.key) < Some(used.at) {
                self.newest.insert(used.key, used);
            }
        }
        for node in silent_nodes {
            self.gaps.push(format!(
                "node {node} of {site} did not report its latest uses of keys, so a last use may be later"
            ));
            self.silent.insert((site.clone(), Some(node)));
            self.incomplete.extend(keys);
        }
    }
}

impl Service {
    /// Asks this site's nodes and the stand-in partners about at most [`kms_replication::KEYS_PER_QUESTION_MAX`] keys.
    /// It waits for at most half of the time until `deadline`.
    pub async fn find_key_uses(&self, keys: &[KeyName], deadline: Instant) -> FoundUses {
        let wait = wait_until(deadline);
        let (members, mut found) = tokio::join!(
            Box::pin(self.unflushed_uses.of(keys, wait)),
            Box::pin(self.uses_at_partners(keys, wait))
        );
        found.add(&self.region, keys, Some(members));
        found
    }

    /// Records the partners' last use of a key in this site, whose warning of a deletion reads only its own state.
    pub async fn copy_last_use(&self, key: KeyName, deadline: Instant) {
        let found = Box::pin(self.uses_at_partners(&[key], wait_until(deadline))).await;
        if let Some(used) = found.newest.get(&key) {
            self.usage.merge(&self.node.view().state, used);
        }
    }

    async fn uses_at_partners(&self, keys: &[KeyName], wait: Duration) -> FoundUses {
        let view = self.node.view();
        let state = &view.state;

        // Two partners of a protected key's owner need not be each other's.
        let holders = keys.iter().filter_map(|name| {
            let key = state.key(name)?;
            let replicas = key.multi_region.as_ref()?.replicas.keys();
            Some(replicas.chain([key.owner()?]))
        });
        let sites = BTreeSet::from_iter(self.stand_in.regions.iter().chain(holders.flatten()));
        let mut partners = BTreeSet::from_iter(state.without_retired(sites));
        partners.remove(&self.region);

        let questions = partners.iter().map(|partner| async move {
            let shared: Vec<KeyName> = keys
                .iter()
                .copied()
                .filter(|name| may_have_served(state, partner, name))
                .collect();
            let answer = self.ask_partner(partner, &shared, wait).await;
            (partner, shared, answer)
        });

        let mut found = FoundUses::default();
        for (partner, shared, answer) in join_all(questions.collect::<Vec<_>>()).await {
            found.add(partner, &shared, answer);
        }

        // A retired site took its uses with it. Any use that this site has recorded since is later.
        for name in keys.iter().filter(|name| state.key_usage(name).is_none()) {
            let owner = state.key(name).and_then(|key| key.owner());
            if let Some(retired) = owner.filter(|owner| **owner != self.region && state.is_retired(owner)) {
                found.add(retired, &[*name], None);
            }
        }
        found.gaps.sort();
        found.gaps.dedup();
        found
    }

    async fn ask_partner(&self, partner: &RegionName, keys: &[KeyName], wait: Duration) -> Option<SiteUses> {
        if keys.is_empty() {
            return Some(SiteUses::default());
        }
        // A site that is known to be down must not delay every call.
        if !self.replication.may_reach(partner) {
            return None;
        }

        self.replication
            .key_uses_at(partner, keys, wait, self.clock.now())
            .await
            .inspect_err(|error| tracing::warn!(%partner, %error, "cannot read a partner's key uses"))
            .ok()
    }
}

#[tonic::async_trait]
impl UnflushedUseSource for Service {
    async fn unflushed_uses(&self, keys: &[KeyName]) -> SiteUses {
        self.unflushed_uses.of(keys, WAIT_FOR_PARTNER_MAX).await
    }
}

fn wait_until(deadline: Instant) -> Duration {
    WAIT_MAX.min(deadline.saturating_duration_since(Instant::now()) / 2)
}

/// A lost owner may no longer be listed among the copies of its protected key.
fn may_have_served(state: &State, partner: &RegionName, name: &KeyName) -> bool {
    state
        .key(name)
        .is_some_and(|key| has_copy_in(key, partner) || key.owner() == Some(partner))
}
