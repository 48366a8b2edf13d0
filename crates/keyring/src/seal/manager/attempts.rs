//! Opens the automatic seals in the background. A sealed node needs their root key. A running node checks
//! them, so that an operator learns of a broken seal before the next restart does.
//!
//! Each seal has its own schedule and task, so one that hangs delays no other.

use super::{SealManager, State};
use kms_seal::{Provider, Seal};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, sleep};

/// How often a sealed node rereads its configuration and its seals.
const SEALED_INTERVAL: Duration = Duration::from_secs(1);
/// How often a running node does so.
const RUNNING_INTERVAL: Duration = Duration::from_secs(30);
/// The longest time between two attempts of a sealed node. It leaves time for a slow attempt within the 30
/// seconds in which a node unseals after its seal has returned.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(15);
/// How often a running node checks a seal that opened last time.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The attempts to open one automatic seal.
#[derive(Default)]
pub(super) struct Attempts {
    started_at: Option<Instant>,
    is_running: bool,
    /// The number of failures since the last success.
    failures: u32,
    /// Why the last attempt failed.
    pub(super) problem: Option<String>,
    /// When an attempt last succeeded.
    pub(super) opened_at: Option<SystemTime>,
}

impl Attempts {
    /// Schedules an immediate attempt, because the last one used other settings.
    pub(super) fn make_due(&mut self) {
        self.started_at = None;
    }

    fn is_due(&self, is_sealed: bool, now: Instant) -> bool {
        let delay = match (is_sealed, self.failures) {
            (true, failures) => retry_delay(failures),
            (false, 0) => CHECK_INTERVAL,
            (false, _) => RUNNING_INTERVAL,
        };
        !self.is_running && self.started_at.is_none_or(|started| now >= started + delay)
    }
}

/// Returns 1 second after the first failure, and doubles the delay up to `RETRY_DELAY_MAX`.
fn retry_delay(failures: u32) -> Duration {
    let seconds = 2_u64.saturating_pow(failures.saturating_sub(1));
    Duration::from_secs(seconds).min(RETRY_DELAY_MAX)
}

impl SealManager {
    /// Starts the attempts that are due, until the process exits.
    pub(super) async fn try_automatic_seals(self: Arc<Self>) {
        let mut last_error = None;
        loop {
            self.refresh().await;
            for seal in self.update(State::start_due_attempts) {
                tokio::spawn(Arc::clone(&self).attempt(seal));
            }
            sleep(SEALED_INTERVAL).await;
            let is_sealed = self.state().is_sealed();
            if !is_sealed {
                sleep(RUNNING_INTERVAL).await;
            }
            let error = self.reconfigure().await.err();
            if error != last_error
                && let Some(new) = &error
            {
                tracing::warn!(error = %new, "keeping the previous settings of the seals");
            }
            last_error = error;
        }
    }

    async fn attempt(self: Arc<Self>, seal: Seal) {
        let problem = match self.store.open(&seal, None).await {
            Ok(key) => {
                self.offer_key(&seal, key);
                None
            }
            Err(error) => Some(error.to_string()),
        };
        self.record_attempt(&seal, problem);
        self.update(|state| state.attempts_mut(&seal).is_running = false);
    }

    /// Records the result of opening an automatic seal, and logs it if it differs from the previous one.
    pub(super) fn record_attempt(&self, seal: &Seal, problem: Option<String>) {
        self.update(|state| {
            let attempts = state.attempts_mut(seal);
            match &problem {
                Some(error) => {
                    if attempts.problem != problem {
                        tracing::warn!(seal = %seal.name, %error, "a seal does not open");
                    }
                    attempts.failures = attempts.failures.saturating_add(1);
                }
                None => {
                    if attempts.problem.is_some() {
                        tracing::info!(seal = %seal.name, "a seal opens again");
                    }
                    attempts.failures = 0;
                    attempts.opened_at = Some(SystemTime::now());
                }
            }
            attempts.problem = problem;
        });
    }
}

impl State {
    fn attempts_mut(&mut self, seal: &Seal) -> &mut Attempts {
        self.attempts
            .entry((seal.root_key, seal.name.clone()))
            .or_default()
    }

    /// Marks the seals whose next attempt is due as running, and returns them.
    fn start_due_attempts(&mut self) -> Vec<Seal> {
        let is_sealed = self.is_sealed();
        let now = Instant::now();
        let mut due = self.seals().to_vec();
        due.retain(|seal| {
            let is_needed = if is_sealed {
                !self.unsealing.has_key(seal.root_key)
            } else {
                // Listing a root key file has already read it.
                seal.provider() != Provider::File
            };
            let is_due = self
                .attempts_of(seal)
                .is_none_or(|attempts| attempts.is_due(is_sealed, now));
            seal.provider().is_automatic() && is_needed && is_due
        });
        for seal in &due {
            let attempts = self.attempts_mut(seal);
            (attempts.started_at, attempts.is_running) = (Some(now), true);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_grows_from_1_to_15_seconds() {
        let delays = [1, 2, 3, 4, 5, 64, u32::MAX].map(|failures| retry_delay(failures).as_secs());
        assert_eq!(delays, [1, 2, 4, 8, 15, 15, 15]);
    }

    #[test]
    fn hanging_attempt_is_not_repeated_until_it_ends() {
        let started = Instant::now();
        let mut attempts = Attempts {
            started_at: Some(started),
            is_running: true,
            failures: 9,
            ..Attempts::default()
        };
        assert!(!attempts.is_due(true, started + CHECK_INTERVAL));
        attempts.is_running = false;
        assert!(attempts.is_due(true, started + RETRY_DELAY_MAX));
        assert!(!attempts.is_due(false, started + RETRY_DELAY_MAX));
    }
}
