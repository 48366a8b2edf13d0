//! Whose turn it is to ask a provider for its keys: one at a time, and nobody soon after another.

use super::TokenRefused;
use kms_domain::vocabulary::IamId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// A provider is asked no more often, whatever tokens name.
const ASKED_EVERY: Duration = Duration::from_secs(5);

/// A provider's keys, or why there are none.
pub(super) type Told = Result<Arc<str>, TokenRefused>;

/// Whoever asks a provider holds it.
pub(super) type Turn = OwnedMutexGuard<LastAsked>;

/// When a provider was asked last, and what it told.
#[derive(Default)]
pub(super) struct LastAsked(Option<(Instant, Told)>);

impl LastAsked {
    /// What it told, if it is too early to ask again.
    pub(super) fn recent(&self, now: Instant) -> Option<&Told> {
        let (at, told) = self.0.as_ref()?;
        (now < *at + ASKED_EVERY).then_some(told)
    }

    pub(super) fn note(&mut self, told: Told, now: Instant) {
        self.0 = Some((now, told));
    }
}

/// The providers that are being asked, or have just been.
#[derive(Default)]
pub(super) struct Turns(Mutex<BTreeMap<IamId, Arc<tokio::sync::Mutex<LastAsked>>>>);

impl Turns {
    /// Waits until nobody else asks the provider.
    pub(super) async fn wait(&self, id: IamId, now: Instant) -> Turn {
        self.of(id, now).lock_owned().await
    }

    /// None while somebody asks the provider, or has just done so.
    pub(super) fn if_due(&self, id: IamId, now: Instant) -> Option<Turn> {
        let turn = self.of(id, now).try_lock_owned().ok();
        turn.filter(|turn| turn.recent(now).is_none())
    }

    /// Forgets on the way what holds nobody back any more, and so every provider that was deleted.
    fn of(&self, id: IamId, now: Instant) -> Arc<tokio::sync::Mutex<LastAsked>> {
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
    fn one_asks_a_silent_provider_and_nobody_lines_up_behind() {
        let (turns, now) = (Turns::default(), Instant::now());
        let mut turn = turns.if_due(provider(1), now).unwrap();
        let later = now + ASKED_EVERY;
        assert!(turns.if_due(provider(1), later).is_none());
        assert!(turns.if_due(provider(2), later).is_some());
        turn.note(Err(TokenRefused::Provider("silent".into())), later);
        drop(turn);
        assert!(turns.if_due(provider(1), later).is_none());
        assert!(turns.if_due(provider(1), later + ASKED_EVERY).is_some());
    }

    #[test]
    fn providers_for_which_nobody_asks_any_more_are_forgotten() {
        let (turns, now) = (Turns::default(), Instant::now());
        for number in 0..10 {
            let mut turn = turns.if_due(provider(number), now).unwrap();
            turn.note(Ok("{}".into()), now);
        }
        assert_eq!(turns.0.lock().unwrap().len(), 10);
        assert!(turns.if_due(provider(0), now + ASKED_EVERY).is_some());
        assert_eq!(turns.0.lock().unwrap().len(), 1);
    }
}
