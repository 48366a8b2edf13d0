//! Limits the fetches of each provider's keys to one at a time, with a minimum interval between them.

use super::TokenError;
use kms_domain::vocabulary::IamId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// The minimum interval between two fetches from a provider, whatever key ids the tokens name.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// A provider's key set, or the reason why it could not be fetched.
pub(super) type FetchResult = Result<Arc<str>, TokenError>;

/// The lock that is held while a provider's keys are fetched.
pub(super) type FetchGuard = OwnedMutexGuard<LastFetch>;

/// The time and result of the last fetch from a provider.
#[derive(Default)]
pub(super) struct LastFetch(Option<(Instant, FetchResult)>);

impl LastFetch {
    /// Returns the last result, if it is too early to fetch again.
    pub(super) fn recent(&self, now: Instant) -> Option<&FetchResult> {
        let (at, result) = self.0.as_ref()?;
        (now < *at + FETCH_INTERVAL_MIN).then_some(result)
    }

    pub(super) fn record(&mut self, result: FetchResult, now: Instant) {
        self.0 = Some((now, result));
    }
}

/// The locks of the providers with a current or recent fetch.
#[derive(Default)]
pub(super) struct FetchLocks(Mutex<BTreeMap<IamId, Arc<tokio::sync::Mutex<LastFetch>>>>);

impl FetchLocks {
    /// Waits for the provider's lock.
    pub(super) async fn wait(&self, id: IamId, now: Instant) -> FetchGuard {
        self.of(id, now).lock_owned().await
    }

    /// Takes the provider's lock, unless a fetch is running or has just finished.
    pub(super) fn try_lock_if_due(&self, id: IamId, now: Instant) -> Option<FetchGuard> {
        let lock = self.of(id, now).try_lock_owned().ok();
        lock.filter(|lock| lock.recent(now).is_none())
    }

    /// Returns the provider's mutex. Also removes the entries without a current or recent fetch, which cleans
    /// up after deleted providers.
    fn of(&self, id: IamId, now: Instant) -> Arc<tokio::sync::Mutex<LastFetch>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, last| Arc::get_mut(last).is_none_or(|unused| unused.get_mut().recent(now).is_some()));
        Arc::clone(all.entry(id).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_domain::vocabulary::IamKind;

    fn provider(number: u8) -> IamId {
        IamId::from_random(IamKind::Provider, [number; 17])
    }

    #[test]
    fn refresh_is_skipped_during_and_just_after_a_fetch() {
        let (fetch_locks, now) = (FetchLocks::default(), Instant::now());
        let mut lock = fetch_locks.try_lock_if_due(provider(1), now).unwrap();
        let later = now + FETCH_INTERVAL_MIN;
        assert!(fetch_locks.try_lock_if_due(provider(1), later).is_none());
        assert!(fetch_locks.try_lock_if_due(provider(2), later).is_some());
        lock.record(Err(TokenError::Provider("silent".into())), later);
        drop(lock);
        assert!(fetch_locks.try_lock_if_due(provider(1), later).is_none());
        assert!(
            fetch_locks
                .try_lock_if_due(provider(1), later + FETCH_INTERVAL_MIN)
                .is_some()
        );
    }

    #[test]
    fn locks_of_unused_providers_are_removed() {
        let (fetch_locks, now) = (FetchLocks::default(), Instant::now());
        for number in 0..10 {
            let mut lock = fetch_locks.try_lock_if_due(provider(number), now).unwrap();
            lock.record(Ok("{}".into()), now);
        }
        assert_eq!(fetch_locks.0.lock().unwrap().len(), 10);
        assert!(
            fetch_locks
                .try_lock_if_due(provider(0), now + FETCH_INTERVAL_MIN)
                .is_some()
        );
        assert_eq!(fetch_locks.0.lock().unwrap().len(), 1);
    }
}
