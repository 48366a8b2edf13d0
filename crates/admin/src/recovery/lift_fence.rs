//! LiftFence: lets a restored or rolled-back region use its keys again.

use super::break_glass::BreakGlass;
use crate::call::AdminCall;
use crate::convert::time;
use crate::council::council_error;
use kms_domain::model::command::LiftFence;
use kms_domain::model::identity::AccessKeyStatus;
use kms_domain::recovery::FenceReason;
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;

/// The most deleted keys that a response lists.
const DESTROYED_KEYS_MAX: usize = 100;

impl AdminCall {
    /// Lifts the fence if the region has caught up, or if operators choose not to wait for that.
    pub(crate) async fn lift_fence(
        &self,
        request: v1::LiftFenceRequest,
    ) -> Result<v1::LiftFenceResponse, OperationError> {
        let view = self.view().await?;
        let state = &view.state;
        let waits_for = self.fence_reason(state);
        let mut response = build_response(state, waits_for.clone());
        if !response.fenced {
            return Ok(response);
        }

        let approval = self.approval_to_lift(state, waits_for.as_deref(), request.break_glass.as_deref());
        if request.dry_run {
            response.refusal = approval.err().map(|refusal| refusal.to_string());
            return Ok(response);
        }
        response.approval = approval?;
        if response.approval.is_some() {
            return Ok(response);
        }

        let alone = waits_for.is_some();
        let lifted = self.step(|allowed| {
            Ok(AuthorizedChange::new(
                allowed,
                Command::LiftFence(LiftFence { alone }),
            ))
        });
        lifted.await?;
        Ok(v1::LiftFenceResponse {
            fenced: false,
            waits_for: None,
            ..response
        })
    }

    /// Checks that the fence may be lifted. Returns an approval if a second operator has to repeat the call
    /// first.
    fn approval_to_lift(
        &self,
        state: &State,
        waits_for: Option<&str>,
        break_glass: Option<&str>,
    ) -> Result<Option<String>, OperationError> {
        if let Some(reason) = state.reason_against_forcing() {
            // The caller's text also knows of a dismissal.
            let detail = waits_for.filter(|_| reason == FenceReason::NewIncarnation);
            let reason = detail.map_or_else(|| reason.to_string(), str::to_owned);
            return Err(KmsError::IdentityConflict(format!("the region is fenced: {reason}")).into());
        }

        let awaits_peers =
            state.fence_reason() != Some(FenceReason::NoPeers) && state.restored_copy().is_none();
        let waits_for = waits_for.filter(|_| awaits_peers);
        let Some(reason) = waits_for else {
            // An operator who requests an approval does not expect this call to lift the fence.
            if break_glass == Some("") {
                let text = "no other region is awaited, so one operator is enough: omit --break-glass";
                return Err(KmsError::Validation(text.into()).into());
            }
            return Ok(None);
        };
        if break_glass.is_none() {
            return Err(KmsError::IdentityConflict(format!("the region is fenced: {reason}")).into());
        }
        Ok(
            match self
                .evaluate_break_glass(state, "unfence", break_glass)
                .map_err(council_error)?
            {
                BreakGlass::Approval(approval) => Some(approval),
                BreakGlass::NotRequested | BreakGlass::Approved(_) => None,
            },
        )
    }

    /// Describes what a fenced region is waiting for. Returns `None` if it is not fenced or has caught up.
    pub(crate) fn fence_reason(&self, state: &State) -> Option<String> {
        state.region().filter(|region| region.fenced)?;
        if let Some(resolution) = state.dismissed_by() {
            return Some(format!(
                "resolution {resolution} dismissed it from the council while it was lost"
            ));
        }
        if let Some(copy) = state.restored_copy() {
            return Some(format!(
                "it was restored on other nodes while it was down, and incarnation {copy} has taken over its backup store"
            ));
        }
        if let Some(awaits) = state.fence_reason() {
            return Some(awaits.to_string());
        }
        let silent = self.replication.awaited_peers();
        let silent: Vec<&str> = silent.iter().map(|region| region.as_str()).collect();
        (!silent.is_empty()).then(|| format!("it has not caught up with {} yet", silent.join(", ")))
    }
}

fn build_response(state: &State, waits_for: Option<String>) -> v1::LiftFenceResponse {
    let region = state.region();
    let active = state
        .access_keys()
        .filter(|row| row.status == AccessKeyStatus::Active);
    let destroyed = state.keys().filter(|key| key.was_destroyed());
    let destroyed = destroyed.filter_map(|key| state.key_arn(&key.name));
    v1::LiftFenceResponse {
        fenced: region.is_some_and(|region| region.fenced),
        waits_for,
        as_of: region.and_then(|region| region.as_of).map(time),
        enabled_keys: state.keys().filter(|key| key.enabled).count() as u64,
        active_access_keys: active.count() as u64,
        approval: None,
        refusal: None,
        is_replaced: state.restored_copy().is_some(),
        restored_access: restored_access(state),
        destroyed_keys: destroyed
            .take(DESTROYED_KEYS_MAX)
            .map(|arn| arn.to_string())
            .collect(),
    }
}

/// Lists the restored items that may have been revoked since the backup.
pub(crate) fn restored_access(state: &State) -> Vec<v1::RestoredAccess> {
    let kinds = state
        .restored_access()
        .into_iter()
        .map(|access| v1::RestoredAccess {
            kind: access.kind.to_owned(),
            count: access.count as u64,
            ids: access.ids,
            risk: access.risk.to_owned(),
            corrected_by_peers: access.corrected_by_peers,
        });
    kinds.collect()
}
