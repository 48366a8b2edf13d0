//! Reserves a KMIP change in other regions before it is committed, so that they neither assign the same name
//! nor assume that they hold every object of the scope.

use std::collections::BTreeSet;
use std::time::Duration;

use kms_domain::model::command::ReserveKmipChange;
use kms_domain::model::key::KeyName;
use kms_domain::model::kmip::{KmipLabel, KmipObject};
use kms_domain::model::kmip_regions::KmipReservation;
use kms_domain::multi_region::KmipMatch;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, KmsError, Proposal, State};
use kms_kmip::{Failure, Reason, Scope, search_for};
use kms_proto::internal::replication::v1 as pb;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::Handle;
use super::connection::call_promptly;
use super::kmip_search::{own_region, search_in};
use crate::frame::Route;
use crate::kmip_messages::encode_own;
use crate::{LocalRegion, ReplicationError};

impl Handle {
    /// Makes the reservations that `key` needs to become `object`, and checks that its new labels are free in its other
    /// regions. The caller must commit the change within its request's deadline.
    ///
    /// # Errors
    /// [`KmsError::AlreadyExists`] if another object has a label, or General Failure if that is unknown.
    pub async fn reserve_kmip_change<E: From<Failure> + From<KmsError>>(
        &self,
        scope: Scope<'_>,
        key: KeyName,
        object: &KmipObject,
    ) -> Result<(), E> {
        let state = scope.state;
        let is_new = state.key(&key).is_none();
        let reservation = |labels: &[KmipLabel]| KmipReservation {
            key,
            scope: scope.name.clone(),
            revision: state
                .key(&key)
                .map_or(0, |key| KmipMatch::of(key).version.1)
                .saturating_add(1),
            labels: labels
                .iter()
                .map(|label| Sha256::digest(search_for(label).encode().as_slice()).into())
                .collect(),
            has_too_few_copies: labels.is_empty(),
            at: scope.now,
        };
        if is_new
            && state.are_too_few_kmip_copies(object.regions.iter())
            && state.is_kmip_scope_replicated(&scope.qualified_name())
        {
            let (needed, holders) = state.full_kmip_quorum();
            self.reserve_in(state, holders, needed, &reservation(&[]))
                .await
                .map_err(|problem| {
                    not_changed(
                        "record that this scope gets an object with fewer copies",
                        &problem,
                    )
                })?;
        }

        let labels = state.new_kmip_labels(&key, object);
        let (_, peers) = state.kmip_quorum(
            object
                .regions
                .iter()
                .filter(|region| state.peer(region).is_some()),
        );
        if labels.is_empty() || peers.is_empty() {
            return Ok(());
        }
        let mut voters = peers.clone();
        voters.push(own_region(state)?.name.clone());
        let majority = voters.len() / 2 + 1;
        let rivals = self
            .reserve_in(state, voters, majority, &reservation(&labels))
            .await
            .map_err(|problem| not_changed("confirm that the name or identifier is free", &problem))?;
        for label in labels {
            let (replies, _) = self
                .search_regions(&peers, &rivals, scope, search_in(scope, &search_for(&label)))
                .await?;
            let holder = replies.iter().flat_map(|reply| &reply.matches).find(|found| {
                state.lacks_kmip_record(key.account, found)
                    && !(is_new && object.may_share(&label, found.key_id, found.identifier.is_some()))
            });
            if let Some(holder) = holder {
                return Err(label.taken_by(holder.key_id).into());
            }
        }
        Ok(())
    }

    /// Stores a reservation in `needed` of the regions, and returns the regions that may have a pending object with a label:
    /// those that stored it, and those that have reserved the label earlier. All regions proceed in the same order, so one
    /// of two concurrent requests succeeds.
    async fn reserve_in(
        &self,
        state: &State,
        mut regions: Vec<RegionName>,
        mut needed: usize,
        reservation: &KmipReservation,
    ) -> Result<Vec<RegionName>, String> {
        regions.sort_by_cached_key(|region| (!self.may_reach(region), region.clone()));
        let mut rivals = BTreeSet::new();
        let mut silent = Vec::new();
        for (index, region) in regions.iter().enumerate() {
            let left = regions.len() - index;
            if !(1..=left).contains(&needed) {
                break;
            }
            // A hanging region must leave time for the next one.
            let timeout = self.shared.limits.heartbeat_timeout / if left > needed { 2 } else { 1 };
            match self
                .reserve_once(state, region, reservation.clone(), timeout)
                .await
            {
                Some(pb::ReserveKmipChangeResponse {
                    conflict: Some(conflict),
                    ..
                }) => return Err(conflict),
                Some(response) => {
                    rivals.extend(response.rivals.iter().filter_map(|rival| rival.parse().ok()));
                    rivals.insert(region.clone());
                    needed -= 1;
                }
                None => silent.push(region.as_str()),
            }
        }
        match needed {
            0 => Ok(rivals.into_iter().filter(|rival| !state.is_lost(rival)).collect()),
            _ => Err(format!(
                "{} cannot be reached or cannot store changes",
                silent.join(", ")
            )),
        }
    }

    async fn reserve_once(
        &self,
        state: &State,
        region: &RegionName,
        reservation: KmipReservation,
        timeout: Duration,
    ) -> Option<pb::ReserveKmipChangeResponse> {
        let own = state.region()?;
        let Some(peer) = state.peer(region) else {
            let command = ReserveKmipChange {
                region: own.name.clone(),
                incarnation: own.incarnation,
                reservation,
            };
            return store(self.shared.region.as_ref(), command, Instant::now() + timeout)
                .await
                .ok();
        };
        let route = Route::between(own, peer);
        let request = &route.address(pb::ReserveKmipChangeRequest {
            row: encode_own(own, None, Some(reservation)),
            ..Default::default()
        });
        let _turn = self.shared.kmip_searches.acquire().await;
        call_promptly(&self.shared, peer, timeout, |mut client| async move {
            client.reserve_kmip_change(request.clone()).await
        })
        .await
        .inspect_err(|error| tracing::debug!(peer = %region, %error, "failed to reserve a KMIP change"))
        .ok()
    }
}

fn not_changed(purpose: &str, problem: &str) -> Failure {
    Reason::GeneralFailure.because(format!(
        "nothing was changed, because other regions must {purpose}: {problem}; try again"
    ))
}

/// Commits a reservation in this region.
pub(crate) async fn store(
    region: &dyn LocalRegion,
    command: ReserveKmipChange,
    deadline: Instant,
) -> Result<pb::ReserveKmipChangeResponse, ReplicationError> {
    let proposal = Proposal::internal(
        command.reservation.at,
        Command::ReserveKmipChange(Box::new(command.clone())),
    );
    let outcome = region.propose(proposal, deadline).await?;
    let conflict = match outcome.reply {
        Ok(_) => None,
        Err(KmsError::AlreadyExists(conflict)) => Some(conflict),
        Err(refusal) => return Err(ReplicationError::Region(refusal.to_string())),
    };
    let state = region.state_at(outcome.log_index, deadline).await?;
    let rivals = state
        .rival_kmip_reservations(&command)
        .map(|(rival, _)| rival.to_string())
        .collect();
    Ok(pb::ReserveKmipChangeResponse { conflict, rivals })
}
