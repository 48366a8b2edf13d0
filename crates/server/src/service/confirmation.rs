//! A change of what a key's copies have in common is told to be done when enough other regions have it ([`Confirmation`]).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::change::{Changed, Decided};
use super::{Call, Service};
use crate::errors::OperationError;
use kms_authz::Authorized;
use kms_domain::confirmation::Confirmation;
use kms_domain::key::{Key, KeyName};
use kms_domain::multi_region::Role;
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, Operation, Reply, State};
use kms_proto::protocol_text::unconfirmed_change;
use tokio::time::Instant;

use super::authorization::AuthorizedKey;

/// Longest wait for other regions, and for how long one that was waited for in vain is not waited for again.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Regions that were waited for in vain, and since when.
#[derive(Debug, Default)]
pub(super) struct TimedOutRegions(Mutex<BTreeMap<RegionName, Instant>>);

/// What a change was about, if it was one key.
pub trait ChangeTarget {
    /// That key.
    fn changed_key(&self) -> Option<KeyName> {
        None
    }
}

impl ChangeTarget for AuthorizedKey {
    fn changed_key(&self) -> Option<KeyName> {
        Some(self.name())
    }
}

/// A right in an account: to what is not there yet, or is no key.
impl ChangeTarget for Authorized {}

/// Whether an operation changes what the copies of a key have in common, and gives somebody something: taking a right away waits
/// for nobody.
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

/// The same of a linked key. These may as well take a right away, so that they are made even if nobody can confirm them.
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
    /// Refuses a change that nobody could confirm now, before it is made.
    pub(super) fn check_confirmable(
        &self,
        call: &Call,
        state: &State,
        target: &impl ChangeTarget,
    ) -> Result<(), OperationError> {
        // Whether bytes are those that were imported before, and nobody else need know, is found out later.
        let needs_check = needs_confirmation(call.action) && call.action != Operation::ImportKeyMaterial;
        let copy = target.changed_key().filter(|_| needs_check);
        let copy = copy.and_then(|key| Some((key, state.key(&key)?.multi_region.as_ref()?)));
        let Some((key, copy)) = copy else {
            return Ok(());
        };
        let mut next = copy.stamp();
        next.shared_revision = next.shared_revision.saturating_add(1);
        match state.confirmation(&key, &next) {
            Confirmation::Waits(missing, awaited)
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

    /// Waits until another region has answered what it was asked for, for a limited time: callers go on there at once. Gives what
    /// is known then.
    pub(crate) async fn await_region(
        &self,
        call: &Call,
        region: &RegionName,
        has_responded: impl Fn(&State) -> bool,
    ) -> Arc<State> {
        if !self.slow.contains(region) {
            let mut views = self.node.watch_views();
            let answered = views.wait_for(|view| has_responded(&view.state));
            let (max_wait, is_conclusive) = wait_limit(call);
            if tokio::time::timeout(max_wait, answered).await.is_err() && is_conclusive {
                self.slow.record(vec![region.clone()]);
            }
        }
        Arc::clone(&self.node.view().state)
    }

    /// Waits until enough other regions have the change. A repeated request waits, too: it must not be told from memory that
    /// something is done which may still be undone.
    pub(super) async fn confirm<T: ChangeTarget>(
        &self,
        call: &Call,
        changed: &Changed<T>,
        decide: impl FnOnce(&T) -> Result<Decided, OperationError>,
    ) -> Result<(), OperationError> {
        let key = changed.allowed.changed_key();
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
        // Not all replies have a stamp, and by the time of a repetition the key may have been taken from this region, and even given back.
        let failed_over = copy
            .taken
            .iter()
            .any(|taken| taken.stamp.epoch.region == self.region);
        let state = changed.state();
        let is_missing = || match (needs_confirmation(call.action), copy.role) {
            (true, Role::Replica) if copy.lost_home.as_ref() == Some(&self.region) => true,
            (true, _) => state.change_aside(&key).is_some(),
            (false, _) => {
                decide(&changed.allowed).is_ok_and(|again| state.would_change_linked(&key, again.command))
            }
        };
        let is_rolled_back = changed.is_repeated && failed_over && is_missing();
        let confirmation = |state: &State| match &changed.reply {
            Reply::SharedChanged(stamp) => state.confirmation(&key, stamp),
            _ if is_rolled_back => Confirmation::Undone,
            _ if copy.role == Role::Replica && !needs_confirmation(call.action) => Confirmation::Safe,
            _ => state.confirmation(&key, &copy.stamp()),
        };
        self.await_confirmation(call, confirmation).await
    }

    /// Waits until a change is safe, or says why it is not.
    pub(crate) async fn await_confirmation(
        &self,
        call: &Call,
        confirmation: impl Fn(&State) -> Confirmation,
    ) -> Result<(), OperationError> {
        let mut views = self.node.watch_views();
        let settled = views.wait_for(|view| !matches!(confirmation(&view.state), Confirmation::Waits(..)));
        let (max_wait, is_conclusive) = wait_limit(call);
        drop(tokio::time::timeout(max_wait, settled).await);
        let region = &self.region;
        match confirmation(&self.node.view().state) {
            Confirmation::Safe => Ok(()),
            Confirmation::Undone => {
                let text = format!(
                    "{region} was declared lost, so the change may have been rolled back by failover; check the key in \
                     its current primary region"
                );
                Err(KmsError::DependencyTimeout(text).into())
            }
            Confirmation::Waits(_, awaited) => {
                let text = unconfirmed_change(region.as_str(), &names(&awaited));
                if is_conclusive {
                    self.unresponsive.record(awaited);
                }
                Err(OperationError::Unconfirmed(text))
            }
        }
    }
}

/// How long a call waits for other regions: the caller is to hear of it in time. And whether that is long enough to say that they are
/// silent.
fn wait_limit(call: &Call) -> (Duration, bool) {
    let left = call.deadline.saturating_duration_since(Instant::now());
    let max_wait = WAIT_MAX.min(left / 2);
    (max_wait, max_wait * 2 >= WAIT_MAX)
}

fn names(regions: &[RegionName]) -> String {
    let names: Vec<&str> = regions.iter().map(RegionName::as_str).collect();
    names.join(", ")
}
