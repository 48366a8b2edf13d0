//! Runs a call at the first endpoint that can serve it, within a time limit.
//!
//! A silent endpoint looks like a slow one, so an attempt is never abandoned for being slow. The next one
//! starts beside it, and the first success wins. That is safe because Encrypt and Decrypt change nothing.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The longest head start of an attempt over the next one.
const HEAD_START_MAX: Duration = Duration::from_millis(300);

/// How long an endpoint that failed or was overtaken is tried after the others.
const AVOID_FOR: Duration = Duration::from_secs(30);

/// Endpoints in order of preference.
#[derive(Debug)]
pub(crate) struct Failover<E> {
    endpoints: Vec<E>,
    avoided_until: Mutex<Vec<Instant>>,
}

/// A successful call.
#[derive(Debug)]
pub(crate) struct Served<'a, E, T> {
    pub(crate) value: T,
    pub(crate) endpoint: &'a E,
    /// Why the endpoints that were tried earlier did not serve the call.
    pub(crate) problems: Vec<String>,
}

impl<E: Display> Failover<E> {
    pub(crate) fn new(endpoints: Vec<E>) -> Self {
        Self {
            avoided_until: Mutex::new(vec![Instant::now(); endpoints.len()]),
            endpoints,
        }
    }

    pub(crate) fn endpoints(&self) -> &[E] {
        &self.endpoints
    }

    /// Tries each endpoint at most once. Any error leads to the next endpoint, because even a denial can be
    /// local to a region, such as one that was restored from a backup. The error has each endpoint's reason.
    pub(crate) async fn call<'a, T, F>(
        &'a self,
        limit: Duration,
        attempt: impl Fn(&'a E) -> F,
    ) -> Result<Served<'a, E, T>, String>
    where
        F: Future<Output = Result<T, String>>,
    {
        let deadline = Instant::now() + limit;
        let order = self.order();
        let head_start = head_start(limit, order.len());

        let mut running = FuturesUnordered::new();
        // One entry for each attempt, in the order of `order`.
        let mut problems = Vec::new();
        while Instant::now() < deadline {
            if let Some(&index) = order.get(problems.len()) {
                let place = problems.len();
                let endpoint = &self.endpoints[index];
                running.push(numbered(place, attempt(endpoint)));
                problems.push(format!("{endpoint} did not respond in time"));
            }

            match timeout_at(deadline.min(Instant::now() + head_start), running.next()).await {
                Ok(Some((place, Ok(value)))) => {
                    self.avoid(&order[..place], AVOID_FOR);
                    self.avoid(&order[place..=place], Duration::ZERO);
                    problems.truncate(place);
                    return Ok(Served {
                        value,
                        endpoint: &self.endpoints[order[place]],
                        problems,
                    });
                }
                Ok(Some((place, Err(problem)))) => problems[place] = problem,
                Ok(None) => break,
                Err(_) => {}
            }
        }

        // A problem with a local file is the same for every endpoint.
        problems.dedup();
        Err(problems.join("; "))
    }

    /// Returns the indexes of the endpoints, with the avoided ones last.
    fn order(&self) -> Vec<usize> {
        let avoided_until = self.lock();
        let now = Instant::now();
        let mut order: Vec<usize> = (0..self.endpoints.len()).collect();
        order.sort_by_key(|&index| avoided_until[index] > now);
        order
    }

    fn avoid(&self, indexes: &[usize], duration: Duration) {
        let mut avoided_until = self.lock();
        for &index in indexes {
            avoided_until[index] = Instant::now() + duration;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Instant>> {
        self.avoided_until.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How long an attempt runs before the next one starts. Even the last endpoint gets over half of `limit`.
fn head_start(limit: Duration, endpoints: usize) -> Duration {
    HEAD_START_MAX.min(limit.div_f64(2.0 * endpoints.max(1) as f64))
}

async fn numbered<T>(number: usize, future: impl Future<Output = T>) -> (usize, T) {
    (number, future.await)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A time limit that only a failing test reaches.
    const LIMIT: Duration = Duration::from_secs(60);

    /// Behaves as the endpoint's name says.
    async fn attempt(endpoint: &&str) -> Result<(), String> {
        match *endpoint {
            "silent" => std::future::pending().await,
            "refusing" => Err("refused".to_owned()),
            "slow" => {
                tokio::time::sleep(2 * HEAD_START_MAX).await;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    #[test]
    fn last_of_many_endpoints_starts_in_the_first_half_of_the_limit() {
        let limit = Duration::from_secs(2);
        for earlier in [1_u16, 21, 500] {
            assert!(head_start(limit, usize::from(earlier) + 1) * u32::from(earlier) < limit / 2);
        }
    }

    #[tokio::test]
    async fn last_endpoint_serves_and_is_then_tried_first() {
        let failover = Failover::new(vec!["silent", "refusing", "good"]);
        let first = failover.call(LIMIT, attempt).await.unwrap();
        assert_eq!(*first.endpoint, "good");
        assert_eq!(first.problems, ["silent did not respond in time", "refused"]);
        let second = failover.call(LIMIT, attempt).await.unwrap();
        assert_eq!((*second.endpoint, second.problems.len()), ("good", 0));
    }

    #[tokio::test]
    async fn slow_endpoint_is_not_abandoned() {
        let failover = Failover::new(vec!["slow", "refusing", "silent"]);
        assert_eq!(*failover.call(LIMIT, attempt).await.unwrap().endpoint, "slow");
    }

    #[tokio::test]
    async fn preferred_endpoint_returns_when_its_avoidance_ends() {
        let failover = Failover::new(vec!["first", "second"]);
        for (duration, expected) in [(AVOID_FOR, "second"), (Duration::ZERO, "first")] {
            failover.avoid(&[0], duration);
            assert_eq!(*failover.call(LIMIT, attempt).await.unwrap().endpoint, expected);
        }
    }

    #[tokio::test]
    async fn failure_gives_every_reason_at_the_limit() {
        let failover = Failover::new(vec!["refusing", "silent"]);
        let error = failover
            .call(Duration::from_millis(500), attempt)
            .await
            .unwrap_err();
        assert_eq!(error, "refused; silent did not respond in time");
    }
}
