//! Repeats a search for KMIP objects in the other regions, and fetches an object that has not arrived here.
//!
//! Each region searches a linearizable read, which includes all that it acknowledged before the client's request arrived.
//! [`State::can_search_without`] decides whether a silent region is needed.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::model::command::RecordKmipCoverage;
use kms_domain::model::key::Material;
use kms_domain::model::kmip::KmipLabel;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::multi_region::{KmipGap, KmipMatch, KmipReply, Reseal};
use kms_domain::vocabulary::{RegionName, RegionSet, Timestamp};
use kms_domain::{Command, Row, State};
use kms_kmip::ttlv::Item;
use kms_kmip::{Failure, Located, Reason, Scope, search_for};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::decode_row;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::council::propose;
use super::questions::ask;
use super::{Handle, Shared};
use crate::ReplicationError;
use crate::kmip_messages::{binding_of, decode_region, digest_of};
use crate::reseal::HpkeReseal;

/// Maximum concurrent searches and reservations per node, so that clients cannot overload the other regions.
pub(super) const SEARCHES_AT_ONCE_MAX: usize = 16;

/// How long a search waits for a region that it does not need, in case that region's coverage is about to change.
const OPTIONAL_WAIT_MAX: Duration = Duration::from_millis(300);

const UNREACHABLE: &str = "cannot be reached; try again, or use another region";
const MALFORMED: &str = "sent a malformed reply";

/// The replies to one search, and the object that each has fetched.
pub(super) type Replies = (Vec<KmipReply>, Vec<Option<pb::FetchedKmipObject>>);

impl Handle {
    /// Adds the matches that only `regions` have to the result of a Locate.
    ///
    /// # Errors
    /// General Failure, if the result might omit an acknowledged object.
    pub async fn complete_kmip_search(
        &self,
        regions: Vec<RegionName>,
        scope: Scope<'_>,
        payload: &Item,
        located: &mut Located,
    ) -> Result<(), Failure> {
        if regions.is_empty() {
            return Ok(());
        }
        let search = pb::KmipSearch {
            count: u32::try_from(located.count).unwrap_or(u32::MAX),
            digest: digest_of(located.matches.iter().map(|found| found.key_id)),
            ..search_in(scope, payload)
        };
        let (replies, _) = self.search_regions(&regions, &[], scope, search).await?;
        scope
            .state
            .merge_kmip_matches(scope.account, &mut located.matches, &replies, located.count)
            .map_err(|KmipGap(region)| only_in(&region))
    }

    /// Looks for the object with a label in `regions`. Returns the regions that serve it and, if their record is newer than
    /// any here, a state with that record.
    ///
    /// # Errors
    /// General Failure, if the object may exist but cannot be fetched.
    pub async fn fetch_kmip_object(
        &self,
        regions: &[RegionName],
        scope: Scope<'_>,
        label: &KmipLabel,
    ) -> Result<(Vec<RegionName>, Option<State>), Failure> {
        let search = pb::KmipSearch {
            fetches: true,
            ..search_in(scope, &search_for(label))
        };
        let (replies, fetched) = self.search_regions(regions, &[], scope, search).await?;
        let found = || {
            replies
                .iter()
                .zip(&fetched)
                .filter_map(|(reply, fetched)| Some((&reply.region, reply.matches.first()?, fetched)))
        };
        let newest = found()
            .filter(|(_, found, _)| scope.state.lacks_kmip_record(scope.account, found))
            .max_by_key(|(_, found, fetched)| (found.version, fetched.is_some()));
        let state = newest.map(|(region, _, fetched)| {
            fetched
                .as_ref()
                .and_then(|fetched| self.with_fetched(scope, region, fetched))
                .ok_or_else(|| only_in(region))
        });
        Ok((
            found()
                .filter(|(.., fetched)| fetched.is_some())
                .map(|(region, ..)| region.clone())
                .collect(),
            state.transpose()?,
        ))
    }

    /// A fetched object never takes the place of a copy that this region serves or has destroyed.
    fn with_fetched(
        &self,
        scope: Scope<'_>,
        from: &RegionName,
        fetched: &pb::FetchedKmipObject,
    ) -> Option<State> {
        let Row::Key(key) = decode_row(&fetched.row).ok()? else {
            return None;
        };
        let state = scope.state;
        let binding = binding_of(&key)?;
        if state.key(&key.name).is_some_and(|held| {
            !state.is_kmip_object_pending(held) || held.current_material != key.current_material
        }) {
            return None;
        }
        let wrapped = HpkeReseal::new(state, self.shared.key_ring.as_ref())
            .open_and_wrap(
                state.region()?,
                state.peer(from)?,
                &binding,
                &fetched.material.as_slice().into(),
            )
            .ok()?;
        let material = Material {
            key: key.name,
            material_id: binding.material_id,
            sequence: 0,
            wrapped: Some(wrapped),
            revision: 0,
            rotation_date: None,
            rotation_kind: None,
            held_by: RegionSet::default(),
            imported: None,
        };
        Some(state.with_kmip_object(key, material))
    }

    /// Searches `regions` until those that have replied include `required`, and hold the objects of all others.
    pub(super) async fn search_regions(
        &self,
        regions: &[RegionName],
        required: &[RegionName],
        scope: Scope<'_>,
        search: pb::KmipSearch,
    ) -> Result<Replies, Failure> {
        let state = scope.state;
        let name = scope.qualified_name();
        let _turn = self.shared.kmip_searches.acquire().await;

        let mut searches = JoinSet::new();
        let mut silent = Vec::new();
        for peer in state
            .sites()
            .filter(|peer| regions.contains(&peer.name) || required.contains(&peer.name))
        {
            silent.push((&peer.name, UNREACHABLE));
            let shared = Arc::clone(&self.shared);
            let peer = Arc::clone(peer);
            let search = search.clone();
            searches.spawn(async move { (search_peer(&shared, &peer, search).await, peer) });
        }

        let mut replies = Replies::default();
        let optional_until = Instant::now() + OPTIONAL_WAIT_MAX;
        loop {
            let needed = silent.iter().find(|(region, _)| {
                required.contains(region) || !state.can_search_without(region, &name, &replies.0)
            });
            let next = match needed {
                Some((region, obstacle)) => Some(searches.join_next().await.ok_or_else(|| {
                    Reason::GeneralFailure
                        .because(format!("the object may exist in {region}, which {obstacle}"))
                })?),
                None if silent.iter().all(|(region, _)| !self.may_reach(region)) => None,
                None => timeout_at(optional_until, searches.join_next())
                    .await
                    .ok()
                    .flatten(),
            };
            let Some(next) = next else {
                return Ok(replies);
            };

            match next.map_err(|_| Reason::GeneralFailure.because("the search was interrupted"))? {
                (Ok(reply), peer) => {
                    silent.retain(|(region, _)| **region != peer.name);
                    replies.extend([reply]);
                }
                (Err(obstacle), peer) => {
                    for (region, known_obstacle) in &mut silent {
                        if **region == peer.name {
                            *known_obstacle = obstacle;
                        }
                    }
                }
            }
        }
    }
}

pub(super) fn own_region(state: &State) -> Result<&Arc<Region>, Failure> {
    state
        .region()
        .ok_or_else(|| Reason::GeneralFailure.because("this region has not been bootstrapped"))
}

pub(super) fn search_in(scope: Scope<'_>, payload: &Item) -> pb::KmipSearch {
    pb::KmipSearch {
        account: scope.account.to_string(),
        scope: scope.name.to_string(),
        locate: payload.encode().to_vec(),
        ..Default::default()
    }
}

fn only_in(region: &RegionName) -> Failure {
    Reason::GeneralFailure.because(format!(
        "the object exists in {region}, but this region does not have its current version; use that region, or ask \
         an operator to replicate the object if this persists"
    ))
}

/// Returns the reply of one region, or the end of a sentence that says why there is none.
async fn search_peer(
    shared: &Shared,
    peer: &PeerRegion,
    search: pb::KmipSearch,
) -> Result<(KmipReply, Option<pb::FetchedKmipObject>), &'static str> {
    let question = pb::SearchKmipRequest {
        search: Some(search),
        ..Default::default()
    };
    let found = ask(shared, peer, question, shared.limits.heartbeat_timeout)
        .await
        .map_err(|error| {
            tracing::debug!(peer = %peer.name, %error, "failed to search the peer's KMIP objects");
            match error {
                ReplicationError::Fenced => "is fenced",
                ReplicationError::TooOld { .. } => "must be upgraded",
                ReplicationError::Refused(_) | ReplicationError::RolledBack => {
                    "was restored or rolled back, or must be paired again"
                }
                _ => UNREACHABLE,
            }
        })?
        .matches
        .ok_or(MALFORMED)?;

    let matches = found.objects.into_iter().map(|found| {
        Some(KmipMatch {
            created: Timestamp(found.creation_date),
            key_id: found.key_id.parse().ok()?,
            identifier: found.imported_identifier,
            version: (found.epoch_counter, found.shared_revision),
            is_shared: found.is_shared,
        })
    });
    let reply = KmipReply {
        region: peer.name.clone(),
        matches: matches.collect::<Option<_>>().ok_or(MALFORMED)?,
        is_complete: found.is_complete,
        coverage: found
            .coverage
            .iter()
            .filter_map(|row| decode_region(row))
            .collect(),
    };
    Ok((reply, found.fetched))
}

/// Stores the coverage in a heartbeat response, if it has changed. After a failure, the next heartbeat repeats it.
pub(super) async fn record_coverage(
    shared: &Shared,
    peer: &PeerRegion,
    response: &pb::GreetResponse,
    sent_at: Timestamp,
) {
    let Some(coverage) = decode_region(&response.kmip_coverage).and_then(|row| row.coverage) else {
        return;
    };
    let command = Box::new(RecordKmipCoverage {
        region: peer.name.clone(),
        incarnation: peer.incarnation,
        coverage,
        sent_at,
        has_shipped_all: response.pending_records == Some(0),
    });

    let state = shared.region.state();
    let deadline = Instant::now() + shared.limits.heartbeat_timeout;
    if state.needs_kmip_coverage(&command)
        && let Err(error) = propose(shared, Command::RecordKmipCoverage(command), deadline).await
    {
        tracing::warn!(peer = %peer.name, %error, "failed to record the peer region's KMIP coverage");
    }
}
