//! Exchanges revocations with the stand-in partners in heartbeats, and tracks whether this region may lack any.
//! [`kms_domain::recovery::partners`] has the rules.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{GrantId, RegionName};
use kms_proto::floor::is_below_floor;
use kms_proto::internal::replication::v1 as pb;
use tokio::time::Instant;

use super::catch_up::is_behind;
use super::{Handle, Shared, break_glass, disables};
use crate::local_region::LocalRegion;
use crate::recovery::peer_log_positions::PeerLogPosition;

/// How long a partner's blocks or disables may be missing before status reports it.
const LAG_MAX: Duration = Duration::from_secs(15);

/// The longest time that a response waits for the partners to receive its change.
const SHARING_WAIT_MAX: Duration = Duration::from_secs(2);

/// A peer whose heartbeats have failed for this long counts as unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);

/// The most records in a partner's outbox that one change examines.
const AWAITED_RECORDS_MAX: usize = 10_000;

/// This node's view of one partner.
#[derive(Default)]
pub(super) struct Partner {
    /// Whether the last catch-up with it failed, and no heartbeat has made up for that.
    pub(super) is_unchecked: bool,
    /// Whether its last response showed that it does not exchange revocations with this region.
    ignores_revocations: bool,
    /// Since when its heartbeats have shown blocks or disables that are missing here.
    lagging_since: Option<Instant>,
    /// The digests of both sides' newest resolutions when they were last compared.
    pub(super) compared: Option<([u8; 32], Vec<u8>)>,
    /// The digest of this region's resolution that the partner has superseded by break-glass.
    pub(super) superseded: Option<[u8; 32]>,
    /// The checksum of its aliases in its last response.
    pub(super) aliases_checksum: Option<u64>,
    /// Since when this node, as the leader, has failed to leave changes for it with a majority.
    pub(super) unshared_since: Option<Instant>,
}

/// The configured partners, which need not be paired yet.
pub(crate) struct Partners(BTreeMap<RegionName, Mutex<Partner>>);

impl Partners {
    pub(super) fn load(local: &dyn LocalRegion, names: Vec<RegionName>) -> Self {
        let partners = names.into_iter().map(|name| {
            let partner = Partner {
                superseded: PeerLogPosition::load(local, &name).superseded(),
                ..Partner::default()
            };
            (name, Mutex::new(partner))
        });
        Self(partners.collect())
    }

    pub(crate) fn contains(&self, region: &RegionName) -> bool {
        self.0.contains_key(region)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &RegionName> {
        self.0.keys()
    }

    /// Returns `None` if the region is not a partner.
    pub(super) fn update<T>(&self, region: &RegionName, update: impl FnOnce(&mut Partner) -> T) -> Option<T> {
        Some(update(
            &mut self.0.get(region)?.lock().unwrap_or_else(PoisonError::into_inner),
        ))
    }

    pub(super) fn superseded(&self, region: &RegionName) -> Option<[u8; 32]> {
        self.update(region, |partner| partner.superseded)?
    }
}

impl Shared {
    /// Whether the last heartbeat to a peer succeeded.
    pub(super) fn responds(&self, peer: &RegionName) -> bool {
        self.heartbeats
            .of(peer)
            .is_some_and(|last| last.problem.is_none())
    }

    /// Whether a peer is worth exchanging revocations with. A lost one is while it responds, because it serves the callers
    /// that reach it.
    pub(super) fn may_answer(&self, peer: &RegionName) -> bool {
        self.may_reach(peer) || self.responds(peer)
    }

    /// See [`Handle::may_reach`].
    pub(super) fn may_reach(&self, peer: &RegionName) -> bool {
        let is_out_of_reach = self.heartbeats.of(peer).is_some_and(|last| {
            (last.problem.is_some() && last.silent_for >= UNREACHABLE_AFTER)
                || last.feature_level.is_some_and(is_below_floor)
        });
        !is_out_of_reach && !self.region.state().is_lost(peer)
    }
}

impl Handle {
    /// Whether a peer is a stand-in partner.
    pub fn is_partner(&self, peer: &RegionName) -> bool {
        self.shared.partners.contains(peer)
    }

    /// Whether a peer may respond: it is not declared lost or too old, and its heartbeats have not been failing for seconds.
    /// A failure of the first heartbeat is not enough, because that tries only one of the peer's nodes.
    pub fn may_reach(&self, peer: &RegionName) -> bool {
        self.shared.may_reach(peer)
    }

    /// Whether a peer is too old, or its heartbeats have been failing for seconds or since this node started.
    pub fn is_unreachable(&self, peer: &RegionName) -> bool {
        self.is_below_floor(peer)
            || self.heartbeat(peer).is_some_and(|last| {
                last.problem.is_some()
                    && (last.last_response_at.is_none() || last.silent_for >= UNREACHABLE_AFTER)
            })
    }

    fn is_below_floor(&self, peer: &RegionName) -> bool {
        self.feature_level(peer).is_some_and(is_below_floor)
    }

    /// Returns each configured partner that is not retired, and whether the two regions are set up to exchange revocations.
    pub fn stand_in_partners(&self, state: &State) -> BTreeMap<String, bool> {
        let partners = &self.shared.partners;
        let is_set_up = |name| {
            state.site(name).is_some()
                && !self.is_below_floor(name)
                && partners.update(name, |partner| partner.ignores_revocations) == Some(false)
        };
        partners
            .0
            .keys()
            .filter(|name| !state.is_retired(name))
            .map(|name| (name.to_string(), is_set_up(name)))
            .collect()
    }

    /// Returns the partners that may have revocations which this region lacks.
    pub fn unchecked_partners(&self, state: &State) -> Vec<String> {
        let is_unchecked = |partner: &mut Partner| {
            partner.is_unchecked
                || partner
                    .lagging_since
                    .is_some_and(|since| since.elapsed() >= LAG_MAX)
        };
        state
            .peers()
            .filter(|peer| self.shared.partners.update(&peer.name, is_unchecked) == Some(true))
            .map(|peer| peer.name.to_string())
            .collect()
    }

    /// Waits briefly until the reachable partners have a committed change: that of the linked `key`, or else of
    /// identities. The change may be a revocation, so it succeeds without them.
    pub async fn await_partners(&self, key: Option<KeyName>, deadline: Instant) {
        let mut awaited = self.awaited_records(&self.shared.region.state(), key);
        let is_shared = |state: &State| {
            let is_pending = key
                .and_then(|key| state.key(&key)?.link())
                .is_some_and(|link| link.is_disable_pending);
            awaited.retain(|(partner, record)| {
                is_pending
                    || state
                        .outbox_row(partner, record)
                        .is_some_and(|row| row.refusal.is_none())
            });
            awaited.is_empty()
        };
        self.await_sharing(is_shared, deadline).await;
    }

    /// Like [`Handle::await_partners`], for the creation or the end of a grant.
    pub async fn await_grant(&self, key: KeyName, id: GrantId, deadline: Instant) {
        let is_shared = |state: &State| {
            self.reachable_partners(state)
                .all(|partner| !state.is_grant_on_its_way(partner, key, id))
        };
        self.await_sharing(is_shared, deadline).await;
    }

    pub(super) async fn await_sharing(&self, mut is_shared: impl FnMut(&State) -> bool, deadline: Instant) {
        let region = &self.shared.region;
        let now = Instant::now();
        let deadline = now + SHARING_WAIT_MAX.min(deadline.saturating_duration_since(now) / 2);
        while Instant::now() < deadline {
            let next_index = region.applied_index() + 1;
            if is_shared(&region.state()) || region.state_at(next_index, deadline).await.is_err() {
                return;
            }
        }
    }

    /// The partners that are worth waiting for. One whose changes had to be left with other members is not.
    fn reachable_partners<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a RegionName> {
        let peers = state.peers().map(|peer| &peer.name);
        peers.filter(|peer| {
            self.is_partner(peer) && self.shared.may_answer(peer) && !state.has_left_changes_for(peer)
        })
    }

    fn awaited_records(&self, state: &State, key: Option<KeyName>) -> Vec<(RegionName, RecordId)> {
        let mut awaited = Vec::new();
        for partner in self.reachable_partners(state) {
            let records: Vec<RecordId> = match key {
                Some(key) => vec![key.into()],
                None => state
                    .outbox_of(partner, None)
                    .take(AWAITED_RECORDS_MAX)
                    .map(|row| row.record)
                    .filter(|record| matches!(record, RecordId::Identity(_)))
                    .collect(),
            };
            awaited.extend(records.into_iter().map(|record| (partner.clone(), record)));
        }
        awaited
    }
}

/// Processes a peer's heartbeat response, and proposes the disables in it if `proposes` is set. Returns
/// whether this region now has the blocks and disables that the response shows.
pub(super) async fn follow(
    shared: &Shared,
    peer: &PeerRegion,
    response: &pb::GreetResponse,
    proposes: bool,
) -> bool {
    let mut is_current = disables::follow(shared, &peer.name, response, proposes).await;
    if !shared.partners.contains(&peer.name) {
        return is_current;
    }

    is_current &= break_glass::examine(shared, peer, response).await.is_ok();

    let state = shared.region.state();
    if let Some(revocations) = &response.revocations {
        is_current &= state.has_copies_of_blocks(peer, revocations.blocks_checksum);
    }

    let has_made_up = is_current
        && shared.partners.update(&peer.name, |partner| partner.is_unchecked) == Some(true)
        && disables::is_last_page(response)
        && !is_behind(&state, response)
        && response.oldest_queued.is_none()
        && !state.awaits_successor(&peer.name);
    shared.partners.update(&peer.name, |partner| {
        partner.is_unchecked &= !has_made_up;
        partner.aliases_checksum = response
            .revocations
            .as_ref()
            .map(|revocations| revocations.aliases_checksum);
        partner.ignores_revocations = response.revocations.is_none();
        partner.lagging_since = (!is_current).then(|| partner.lagging_since.unwrap_or_else(Instant::now));
    });
    is_current
}
