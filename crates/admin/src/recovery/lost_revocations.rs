//! Lists, applies or discards the revocations that a restore has undone.

use crate::call::{AdminCall, QUORUM_TIMEOUT};
use crate::identities::Page;
use kms_domain::model::lost_revocations::{Decision, LostRevocation, SettleLostRevocation};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use std::collections::BTreeMap;
use tokio::time::Instant;

impl AdminCall {
    /// Lists the lost revocations that are not in force.
    pub(crate) async fn list_lost_revocations(
        &self,
        request: v1::ListLostRevocationsRequest,
    ) -> Result<v1::ListLostRevocationsResponse, OperationError> {
        self.scan(|state| {
            let page = Page::of(
                |after| state.outstanding_revocations(after),
                |row| row.id,
                |row| v1::LostRevocation {
                    document: row.revocation.document(),
                    ..describe(state, row)
                },
                request.limit,
                request.marker.as_deref(),
            )?;
            Ok(v1::ListLostRevocationsResponse {
                revocations: page.entries,
                truncated: page.next_marker.is_some(),
                next_marker: page.next_marker,
            })
        })
        .await
    }

    /// Applies or discards lost revocations in order. One that cannot be applied does not stop the others.
    pub(crate) async fn settle_lost_revocations(
        &self,
        request: v1::SettleLostRevocationsRequest,
    ) -> Result<v1::SettleLostRevocationsResponse, OperationError> {
        let view = self.view().await?;
        let mut state = State::clone(&view.state);
        let mut response = v1::SettleLostRevocationsResponse::default();

        for (id, row) in select(&view.state, &request)? {
            let item = describe(&state, row);
            if request.apply && item.obstacle.is_some() && !row.can_wait(&state) {
                response.left.push(item);
                continue;
            }

            let command = Command::SettleLostRevocation(SettleLostRevocation {
                id,
                applies: request.apply,
            });
            let changed = self
                .step(|allowed| Ok(AuthorizedChange::new(allowed, command.clone())))
                .await?;
            state = changed.state().clone();

            // A row that stays only in case a peer undoes it counts as applied.
            let kept = state.lost_revocation(id);
            let holds_fence = kept.is_some_and(|row| row.holds_fence(&state));
            let item = v1::LostRevocation {
                holds_fence,
                accepted: holds_fence || kept.is_some_and(|row| row.is_awaited(&state)),
                ..item
            };
            if request.apply && item.obstacle.is_some() {
                response.left.push(item);
            } else {
                response.settled.push(v1::LostRevocation {
                    obstacle: None,
                    ..item
                });
            }
        }

        self.replication
            .await_majority(0, Instant::now() + QUORUM_TIMEOUT)
            .await;
        self.replication
            .await_partners(None, Instant::now() + QUORUM_TIMEOUT)
            .await;
        Ok(response)
    }
}

/// Returns the lost revocations that a request names, by number.
pub(crate) fn select<'a>(
    state: &'a State,
    request: &v1::SettleLostRevocationsRequest,
) -> Result<BTreeMap<u64, &'a LostRevocation>, KmsError> {
    if request.all != request.ids.is_empty() {
        return Err(KmsError::Validation("set either ids or all".to_owned()));
    }
    if request.all {
        let rows = state.outstanding_revocations(None);
        return Ok(rows.map(|row| (row.id, row)).collect());
    }

    let find = |id: &u64| match state.lost_revocation(*id) {
        Some(row) => Ok((*id, row)),
        None => Err(KmsError::NotFound(format!(
            "there is no lost revocation {id}: `kmsctl disaster revocations list` shows those that remain"
        ))),
    };
    request.ids.iter().map(find).collect()
}

/// Counts the items that hold the fence, and that an operator could apply now.
pub(crate) fn count_undecided(state: &State) -> u64 {
    let rows = state.outstanding_revocations(None);
    let undecided = rows.filter(|row| {
        row.decision != Some(Decision::Accepted)
            && row.holds_fence(state)
            && row.revocation.obstacle(state).is_none()
    });
    undecided.count() as u64
}

fn describe(state: &State, row: &LostRevocation) -> v1::LostRevocation {
    let revocation = &row.revocation;
    v1::LostRevocation {
        id: row.id,
        action: revocation.describe(state),
        can_grant: revocation.can_grant(state),
        obstacle: revocation.obstacle(state),
        document: None,
        holds_fence: row.holds_fence(state),
        accepted: row.decision == Some(Decision::Accepted),
    }
}
