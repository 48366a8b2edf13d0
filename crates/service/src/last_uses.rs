//! The last use of access keys and roles. Requests only update memory; a task of the node writes the uses to
//! the log and reports them to peer regions in batches.

use crate::Service;
use kms_authz::{Caller, Context};
use kms_domain::State;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::last_use::{LastUse, SERVICE_NAME_BYTES_MAX};
use kms_domain::vocabulary::{IamKind, RegionName, Timestamp};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The uses that this node has served and that some region has not recorded yet.
#[derive(Default)]
pub struct PendingUses {
    /// The uses that this region has not recorded yet.
    pub local: UseQueue,
    peers: Mutex<BTreeMap<RegionName, Arc<UseQueue>>>,
}

impl PendingUses {
    /// The queue of each paired region. Queues of regions that are no longer paired are dropped.
    pub fn of_peers(&self, state: &State) -> BTreeMap<RegionName, Arc<UseQueue>> {
        let mut queues = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        queues.retain(|region, _| state.peer(region).is_some());
        for peer in state.sites() {
            queues.entry(peer.name.clone()).or_default();
        }
        queues.clone()
    }
}

/// The uses waiting to be sent to one region. It holds at most one per identity, so the quotas on access keys
/// and roles bound its size.
#[derive(Default)]
pub struct UseQueue(Mutex<BTreeMap<IdentityId, LastUse>>);

impl UseQueue {
    /// Adds a use, which replaces an earlier one of the same identity.
    pub fn add(&self, used: LastUse) {
        self.uses().insert(used.of, used);
    }

    /// Like [`Self::add`] for a use in this queue's own region. It allocates only if the identity has no
    /// waiting use of `service`.
    fn add_local(&self, of: IdentityId, at: Timestamp, region: &RegionName, service: &str) {
        let mut uses = self.uses();
        if let Some(known) = uses.get_mut(&of).filter(|known| known.service == service) {
            known.at = at;
            return;
        }
        let region = region.clone();
        let service = service.to_owned();
        uses.insert(
            of,
            LastUse {
                of,
                at,
                region,
                service,
            },
        );
    }

    /// A copy of all waiting uses.
    pub fn waiting(&self) -> Vec<LastUse> {
        self.uses().values().cloned().collect()
    }

    /// Removes uses that were recorded, unless newer ones have replaced them.
    pub fn remove(&self, recorded: &[LastUse]) {
        let mut uses = self.uses();
        for used in recorded {
            if uses.get(&used.of) == Some(used) {
                uses.remove(&used.of);
            }
        }
    }

    fn uses(&self) -> MutexGuard<'_, BTreeMap<IdentityId, LastUse>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Service {
    /// Records a request to `service` whose signature was verified, whether or not it is then allowed.
    pub fn record_use_by(&self, context: &Context, service: &str) {
        let record = |of| self.record_use_at(of, service, context.time);
        match &context.caller {
            Caller::AccessKey { id, .. } => record(IdentityId::AccessKey(*id)),
            Caller::Session(session) => record(IdentityId::IamResource(session.of)),
            Caller::Administrator(_)
            | Caller::Operator(_)
            | Caller::WebIdentity(_)
            | Caller::KmipClient { .. }
            | Caller::ProxyStore { .. } => {}
        }
    }

    /// Records a use of an access key or role. Users have no last use, so their sessions are skipped.
    pub fn record_use(&self, of: IdentityId, service: &str) {
        self.record_use_at(of, service, self.clock.now());
    }

    fn record_use_at(&self, of: IdentityId, service: &str, at: Timestamp) {
        if matches!(of, IdentityId::IamResource(id) if id.kind() != IamKind::Role) {
            return;
        }
        let service = service.get(..SERVICE_NAME_BYTES_MAX).unwrap_or(service);
        self.pending_uses.local.add_local(of, at, &self.region, service);
    }

    /// The newest use that this region has recorded or this node has served.
    pub fn last_use(&self, of: IdentityId) -> Option<LastUse> {
        // Read the queue first: a use is removed from it only after it is in the state.
        let pending = self.pending_uses.local.uses().get(&of).cloned();
        let recorded = self
            .node
            .view()
            .state
            .last_use(&of)
            .map(|row| LastUse::clone(row));
        recorded.into_iter().chain(pending).max_by_key(|used| used.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_keeps_the_time_and_service_of_the_newest_use() {
        let queue = UseQueue::default();
        let of = IdentityId::AccessKey("AKIAIOSFODNN7EXAMPLE".parse().unwrap());
        let region = "us-east-1".parse().unwrap();
        let mut recorded = Vec::new();
        for (at, service) in [(1, "kms"), (2, "kms"), (3, "iam")] {
            queue.add_local(of, Timestamp(at), &region, service);
            queue.remove(&recorded);
            recorded = queue.waiting();
            let waiting: Vec<_> = recorded.iter().map(|used| (used.at.0, &*used.service)).collect();
            assert_eq!(waiting, [(at, service)]);
        }
    }
}
