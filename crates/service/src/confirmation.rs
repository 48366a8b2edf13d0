//! Delays the response to a change of a multi-Region key's shared state until enough other regions have
//! acknowledged it to survive a failover ([`Confirmation`]).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::change::{AppliedChange, AuthorizedChange};
use crate::{Call, Service};
use kms_authz::Authorized;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::Role;
use kms_domain::multi_region::Confirmation;
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, Operation, Reply, State};
use kms_platform::errors::OperationError;
use tokio::time::Instant;

use crate::authorization::AuthorizedKey;

/// The longest wait for other regions. A region that times out is also treated as unresponsive for this long.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The regions that recently timed out, with the time of each timeout.
#[derive(Debug, Default)]
pub(crate) struct TimedOutRegions(Mutex<BTreeMap<RegionName, Instant>>);

/// An authorization result that may identify the single key that a change affects.
pub trait ChangeTarget {
    /// The affected key, if any.
    fn changed_key(&self) -> Option<KeyName> {
        None
    }
}

impl ChangeTarget for AuthorizedKey {
    fn changed_key(&self) -> Option<KeyName> {
        Some(self.name())
    }
}

/// Authorizes an account or an alias, so it identifies no existing key.
impl ChangeTarget for Authorized {}

/// Authorizes an alias or a grant, and names its key.
impl ChangeTarget for (Authorized, Option<KeyName>) {
    fn changed_key(&self) -> Option<KeyName> {
        self.1
    }
}

/// Whether the operation changes a key's shared state and must be confirmed. Operations that only revoke
/// access succeed without other regions.
const fn needs_confirmation(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::ReplicateKey
            | Operation::UpdatePrimaryRegion
            | Operation::RotateKeyOnDemand
            | Operation::EnableKeyRotation
            | Operation::DisableKeyRotation
            | Operation::ImportKeyMaterial
    )
}

/// Whether the operation must be confirmed if the key is linked. These operations can also revoke access, so
/// they are applied even when no region can confirm them.
const fn needs_confirmation_if_linked(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PutKeyPolicy
            | Operation::TagResource
            | Operation::UntagResource
            | Operation::CreateAlias
            | Operation::UpdateAlias
            | Operation::EnableKey
    )
}

impl TimedOutRegions {
    fn contains(&self, region: &RegionName) -> bool {
        let unresponsive = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        unresponsive
            .get(region)
            .is_some_and(|since| since.elapsed() < WAIT_MAX)
    }

    fn record(&self, regions: Vec<RegionName>) {
        let mut unresponsive = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        unresponsive.retain(|_, since| since.elapsed() < WAIT_MAX);
        unresponsive.extend(regions.into_iter().map(|region| (region, Instant::now())));
    }
}

impl Service {
    /// Rejects a change before it is proposed if too few regions are responsive to confirm it.
    pub(crate) fn check_confirmable(
        &self,
        call: &Call,
        state: &State,
        target: &impl ChangeTarget,
    ) -> Result<(), OperationError> {
        // ImportKeyMaterial is exempt: a re-import needs no confirmation, and that case is only detected
        // later.
        let needs_check = needs_confirmation(call.action) && call.action != Operation::ImportKeyMaterial;
        let copy = target
            .changed_key()
            .filter(|key| needs_check && key.key_id.is_multi_region());
        let copy = copy.and_then(|key| Some((key, state.key(&key)?.multi_region.as_ref()?)));
        let Some((key, copy)) = copy else {
            return Ok(());
        };
        let mut next = copy.stamp();
        next.shared_revision = next.shared_revision.saturating_add(1);
        match state.confirmation(&key, &next) {
            Confirmation::Pending(missing, awaited)
                if awaited
                    .iter()
                    .filter(|region| !self.unresponsive.contains(region))
                    .count()
                    < missing =>
            {
                let text = format!(
                    "{} cannot be reached to confirm the change, so nothing was changed; try again later",
                    names(&awaited)
                );
                Err(KmsError::DependencyTimeout(text).into())
            }
            _ => Ok(()),
        }
    }

    /// Waits a limited time until `has_responded` is true, and returns the latest state. Callers often
    /// continue in `region` immediately, so the change should be visible there. Does not wait if `region`
    /// recently timed out.
    pub async fn await_region(
        &self,
        call: &Call,
        region: &RegionName,
        has_responded: impl Fn(&State) -> bool,
    ) -> Arc<State> {
        if !self.slow.contains(region) {
            let mut views = self.node.watch_views();
            let answered = views.wait_for(|view| has_responded(&view.state));
            let (max_wait, is_conclusive) = wait_limit(call.deadline);
            let has_timed_out = tokio::time::timeout(max_wait, answered).await.is_err();
            if has_timed_out && is_conclusive {
                self.slow.record(vec![region.clone()]);
            }
        }
        Arc::clone(&self.node.view().state)
    }

    /// Waits until enough other regions have acknowledged the change. A repeated request waits too, because
    /// its stored reply must not report success for a change that may still be rolled back.
    pub(crate) async fn confirm<T: ChangeTarget>(
        &self,
        call: &Call,
        changed: &AppliedChange<T>,
        decide: impl FnOnce(&T) -> Result<AuthorizedChange, OperationError>,
    ) -> Result<(), OperationError> {
        // A protected key stays as available as any ordinary key, so it needs no confirmation.
        let key = changed
            .allowed
            .changed_key()
            .filter(|key| key.key_id.is_multi_region());
        let key = key.and_then(|key| changed.state().key(&key));
        let is_shared = |key: &&Arc<Key>| {
            needs_confirmation(call.action)
                || (needs_confirmation_if_linked(call.action) && key.link_in_force().is_some())
        };
        let copy = key
            .filter(is_shared)
            .and_then(|key| Some((key.name, key.multi_region.as_ref()?)));
        let Some((key, copy)) = copy else {
            return Ok(());
        };

        // Not every reply has a stamp, and the key may have failed over, or even failed back, before the
        // request was repeated. In that case, check whether the change survived.
        let failed_over = copy
            .takeovers
            .iter()
            .any(|takeover| takeover.stamp.epoch.region == self.region);
        let state = changed.state();
        let is_missing = || match (needs_confirmation(call.action), copy.role) {
            (true, Role::Replica) if copy.lost_home.as_ref() == Some(&self.region) => true,
            (true, _) => state.rolled_back_changes_of(&key).is_some(),
            (false, _) => {
                decide(&changed.allowed).is_ok_and(|again| state.would_change_linked(&key, again.command))
            }
        };
        let is_rolled_back = changed.is_repeated && failed_over && is_missing();

        let confirmation = |state: &State| match &changed.reply {
            Reply::SharedChanged(stamp) => state.confirmation(&key, stamp),
            _ if is_rolled_back => Confirmation::RolledBack,
            _ if copy.role == Role::Replica && !needs_confirmation(call.action) => Confirmation::Safe,
            _ => state.confirmation(&key, &copy.stamp()),
        };
        self.await_confirmation(call, confirmation).await
    }

    /// Waits until a change is confirmed. Returns an error if it was rolled back or is still unconfirmed at
    /// the timeout.
    pub async fn await_confirmation<A>(
        &self,
        call: &Call<A>,
        confirmation: impl Fn(&State) -> Confirmation,
    ) -> Result<(), OperationError> {
        let mut views = self.node.watch_views();
        let settled = views.wait_for(|view| !matches!(confirmation(&view.state), Confirmation::Pending(..)));
        let (max_wait, is_conclusive) = wait_limit(call.deadline);
        drop(tokio::time::timeout(max_wait, settled).await);
        let region = &self.region;
        match confirmation(&self.node.view().state) {
            Confirmation::Safe => Ok(()),
            Confirmation::RolledBack => {
                let text = format!(
                    "{region} was declared lost, so the change may have been rolled back by failover; check the key in \
                     its current primary region"
                );
                Err(KmsError::DependencyTimeout(text).into())
            }
            Confirmation::Pending(_, awaited) => {
                let text = format!(
                    "made in {region}, not confirmed by {}: it may be undone if {region} is lost",
                    names(&awaited)
                );
                if is_conclusive {
                    self.unresponsive.record(awaited);
                }
                Err(OperationError::Unconfirmed(text))
            }
        }
    }
}

/// Returns how long to wait for other regions, and whether that is long enough to mark them unresponsive. The
/// wait is at most half of the remaining time, so that the caller receives the error before its deadline.
pub(crate) fn wait_limit(deadline: Instant) -> (Duration, bool) {
    let left = deadline.saturating_duration_since(Instant::now());
    let max_wait = WAIT_MAX.min(left / 2);
    (max_wait, max_wait * 2 >= WAIT_MAX)
}

pub(crate) fn names(regions: &[RegionName]) -> String {
    let names: Vec<&str> = regions.iter().map(RegionName::as_str).collect();
    names.join(", ")
}
