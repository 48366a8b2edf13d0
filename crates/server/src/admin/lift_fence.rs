//! LiftFence: a restored region serves again.

use super::break_glass::Glass;
use super::council::no_resolution;
use super::fold::time;
use super::operating::Operating;
use crate::errors::OperationError;
use crate::service::change::Decided;
use kms_domain::command::LiftFence;
use kms_domain::identity::AccessKeyStatus;
use kms_domain::new_life::Awaits;
use kms_domain::{Command, KmsError, State};
use kms_proto::admin::v1;

/// Keys that are named as destroyed.
const DESTROYED_KEYS_MAX: usize = 100;

impl Operating {
    /// Ends the fence, if nothing is left to wait for or operators do not want to wait.
    pub(super) async fn lift_fence(
        &self,
        request: v1::LiftFenceRequest,
    ) -> Result<v1::LiftFenceResponse, OperationError> {
        let view = self.view().await?;
        let state = &view.state;
        let awaits = state.awaits();
        let waits_for = self.waits_for(state);
        let mut told = told(state, waits_for.clone());
        if request.dry_run || !told.fenced {
            return Ok(told);
        }
        let may_wait = awaits != Some(Awaits::Nobody) && waits_for.is_some();
        if may_wait && (request.break_glass.is_none() || awaits == Some(Awaits::NewLife)) {
            let reason = waits_for.unwrap_or_default();
            return Err(KmsError::IdentityConflict(format!("the region is fenced: {reason}")).into());
        }
        // Who asks for an approval does not expect the fence to fall.
        if !may_wait && request.break_glass.as_deref() == Some("") {
            let text =
                "the region waits for no other one, so that one operator is enough: leave --break-glass out";
            return Err(KmsError::Validation(text.into()).into());
        }
        if may_wait {
            let glass = self.glass(state, "unfence", request.break_glass.as_deref());
            if let Glass::Approval(approval) = glass.map_err(no_resolution)? {
                told.approval = Some(approval);
                return Ok(told);
            }
        }
        let alone = waits_for.is_some();
        let lifted = self.step(|allowed| Ok(Decided::new(allowed, Command::LiftFence(LiftFence { alone }))));
        lifted.await?;
        Ok(v1::LiftFenceResponse {
            fenced: false,
            ..told
        })
    }

    /// What a fenced region waits for, in words.
    pub(super) fn waits_for(&self, state: &State) -> Option<String> {
        state.region().filter(|region| region.fenced)?;
        if let Some(awaits) = state.awaits() {
            return Some(awaits.to_string());
        }
        let silent = self.replication.silent_about_the_past();
        let silent: Vec<&str> = silent.iter().map(|region| region.as_str()).collect();
        (!silent.is_empty()).then(|| format!("it has not heard all from {} yet", silent.join(", ")))
    }
}

fn told(state: &State, waits_for: Option<String>) -> v1::LiftFenceResponse {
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
        destroyed_keys: destroyed
            .take(DESTROYED_KEYS_MAX)
            .map(|arn| arn.to_string())
            .collect(),
    }
}
