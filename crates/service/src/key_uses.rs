//! Finds the last use of keys at every site that may have served them, and names the sites and nodes that did not say.
//!
//! The log of a site has only some of the uses. The newest are still in its nodes' memory, and those that a stand-in has
//! served are in that site. A site records one use for each key, so the uses of a partner's copy of a multi-Region key
//! count whether or not it served them for this region.

use crate::stand_in::local_reference;
use crate::{Call, Service};
use futures_util::future::join_all;
use kms_authz::{Parameters, TRAILING_DAYS, has_copy_in, reads_condition_key};
use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::KeyUsageRow;
use kms_domain::vocabulary::{KeyReference, RegionName, Timestamp};
use kms_platform::errors::OperationError;
use kms_replication::{SiteUses, UnflushedUseSource};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for a member or a partner. The call then proceeds without its uses.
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
        let mut partners = BTreeSet::from_iter(state.without_retired(&self.stand_in.regions));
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

    /// Returns the call's parameters, adding the newest use of the key `key_id` that the log lacks, for the condition
    /// key `kms:TrailingDaysWithoutKeyUsage`.
    ///
    /// Nodes and partners are asked only if a policy reads that condition key, so that one that is unreachable does
    /// not delay disabling other keys.
    pub async fn with_unflushed_use(&self, call: &Call, key_id: &str) -> Result<Parameters, OperationError> {
        self.rates.count(call)?;
        let state = &self.read_view(call.deadline).await?.view.state;
        let reference = key_id.parse::<KeyReference>().ok();
        let reference = match &call.context.addressed_region {
            Some(addressed) => {
                reference.and_then(|named| local_reference(named, addressed, &self.region).ok())
            }
            None => reference,
        };
        let key = reference.and_then(|reference| state.resolve(call.account(), &reference).ok());

        let mut parameters = call.parameters.clone();
        if let Some(key) = key
            && key.name().account == call.account()
            && reads_condition_key(state, &call.context.caller, &key.key, TRAILING_DAYS)
        {
            let found = self.find_key_uses(&[key.name()], call.deadline).await;
            parameters.unflushed_use = found.found_at(&key.name());
        }
        Ok(parameters)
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
