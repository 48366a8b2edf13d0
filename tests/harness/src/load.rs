//! Closed-loop and open-loop load generators.
//!
//! A closed loop has a fixed number of callers that each wait for a response, and measures maximum
//! throughput. An open loop sends at a fixed rate and measures latency from each request's scheduled time, so
//! that a stalled server cannot hide the stall by delaying later requests (coordinated omission).

use anyhow::Context;
use hdrhistogram::Histogram;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

/// Latencies above a minute are counted as a minute.
const LATENCY_US_MAX: u64 = 60_000_000;
const SIGNIFICANT_DIGITS: u8 = 3;
/// The maximum number of requests in flight in an open loop. Further requests wait, which counts as latency.
const IN_FLIGHT_MAX: usize = 20_000;
/// The maximum number of concurrent calls in [`each_of`].
const CONCURRENT_CALLS_MAX: usize = 128;

/// The result of one load run.
#[derive(Debug, Clone)]
pub struct LoadResult {
    /// Successful calls.
    pub succeeded: u64,
    /// Failed calls.
    pub failed: u64,
    /// The error message of the first failure.
    pub first_failure: Option<String>,
    /// How long the load lasted.
    pub took: Duration,
    /// Latencies of successful calls, in microseconds.
    pub latency_us: Histogram<u64>,
    /// In an open loop, how long after its scheduled time each call started, in microseconds. The latencies
    /// include this delay.
    pub late_us: Histogram<u64>,
}

impl LoadResult {
    fn new() -> anyhow::Result<Self> {
        Ok(Self {
            succeeded: 0,
            failed: 0,
            first_failure: None,
            took: Duration::ZERO,
            latency_us: Histogram::new_with_max(LATENCY_US_MAX, SIGNIFICANT_DIGITS)?,
            late_us: Histogram::new(2)?,
        })
    }

    /// Adds up several results.
    ///
    /// # Errors
    /// As [`LoadResult::add`].
    pub fn sum(results: &[Self]) -> anyhow::Result<Self> {
        let mut sum = Self::new()?;
        results.iter().try_for_each(|result| sum.add(result))?;
        Ok(sum)
    }

    fn record(&mut self, outcome: Result<(), String>, latency: Duration) {
        match outcome {
            Ok(()) => {
                self.succeeded += 1;
                let us = u64::try_from(latency.as_micros()).unwrap_or(LATENCY_US_MAX);
                self.latency_us.saturating_record(us.min(LATENCY_US_MAX));
            }
            Err(error) => {
                self.failed += 1;
                self.first_failure.get_or_insert(error);
            }
        }
    }

    /// Adds another result's calls, latencies and duration to this one.
    ///
    /// # Errors
    /// Never fails for results from this module, whose histograms all have the same range.
    pub fn add(&mut self, other: &Self) -> anyhow::Result<()> {
        self.succeeded += other.succeeded;
        self.failed += other.failed;
        self.first_failure = self.first_failure.take().or_else(|| other.first_failure.clone());
        self.took += other.took;
        self.latency_us.add(&other.latency_us)?;
        self.late_us.add(&other.late_us)?;
        Ok(())
    }

    /// Returns `self` if every call succeeded.
    ///
    /// # Errors
    /// Fails with the first error otherwise.
    pub fn without_failures(self) -> anyhow::Result<Self> {
        match &self.first_failure {
            Some(failure) => anyhow::bail!("failed requests: {}; first error: {failure}", self.failed),
            None => Ok(self),
        }
    }

    /// The median latency, in microseconds.
    pub fn median_us(&self) -> f64 {
        self.latency_us.value_at_quantile(0.5) as f64
    }

    /// The 99th percentile of the latency, in milliseconds.
    pub fn p99_ms(&self) -> f64 {
        self.latency_us.value_at_quantile(0.99) as f64 / 1_000.0
    }

    /// Successful calls per second.
    #[expect(clippy::cast_precision_loss, reason = "a rate is not exact")]
    pub fn per_second(&self) -> f64 {
        let seconds = self.took.as_secs_f64();
        if seconds == 0.0 {
            return 0.0;
        }
        self.succeeded as f64 / seconds
    }
}

/// Runs `callers` concurrent callers for `duration`. Each sends its next request as soon as it has a
/// response. `call` receives the caller's index and the number of calls that it has already made.
///
/// # Errors
/// Fails if a caller panics.
pub async fn closed_loop<F, C>(callers: usize, duration: Duration, call: C) -> anyhow::Result<LoadResult>
where
    F: Future<Output = Result<(), String>> + Send,
    C: Fn(usize, u64) -> F + Clone + Send + Sync + 'static,
{
    let began = Instant::now();
    let deadline = began + duration;
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        let call = call.clone();
        tasks.spawn(async move {
            let mut own = LoadResult::new()?;
            let mut number = 0;
            while Instant::now() < deadline {
                let sent = Instant::now();
                let outcome = call(caller, number).await;
                own.record(outcome, sent.elapsed());
                number += 1;
            }
            anyhow::Ok(own)
        });
    }
    let mut all = LoadResult::new()?;
    while let Some(own) = tasks.join_next().await {
        all.add(&own.context("a caller panicked")??)?;
    }
    all.took = began.elapsed();
    Ok(all)
}

/// Runs `count` calls with bounded concurrency and returns their results in completion order.
///
/// # Errors
/// Returns the first error.
pub async fn each_of<T, F>(count: u64, call: impl Fn(usize) -> F) -> anyhow::Result<Vec<T>>
where
    T: Send + 'static,
    F: Future<Output = anyhow::Result<T>> + Send + 'static,
{
    let mut calls = (0..usize::try_from(count)?).map(call);
    let mut tasks: JoinSet<_> = calls.by_ref().take(CONCURRENT_CALLS_MAX).collect();
    let mut responses = Vec::new();
    while let Some(answer) = tasks.join_next().await {
        responses.push(answer??);
        if let Some(next) = calls.next() {
            tasks.spawn(next);
        }
    }
    Ok(responses)
}

/// Sends `per_second` evenly spaced requests per second for as long as `work` runs, measuring latency from
/// each request's scheduled time. `call` receives the request's index. Also returns the output of `work`.
///
/// # Errors
/// Fails if the rate is not positive or a call panics.
pub async fn open_loop<F, C, T>(
    per_second: f64,
    work: impl Future<Output = T>,
    call: C,
) -> anyhow::Result<(LoadResult, T)>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
    C: Fn(u32) -> F + Send + 'static,
{
    anyhow::ensure!(per_second > 0.0, "the rate of an open loop must be positive");
    let (began, end) = (Instant::now(), Arc::new(OnceLock::new()));
    let end_on_drop = EndOnDrop(Arc::clone(&end));
    // Tokio's timers tick once per millisecond, which would send bursts and add the rounding to every
    // latency. A thread can sleep for microseconds.
    let pacing = tokio::task::spawn_blocking(move || pace(began, &end, per_second, call));
    let output = work.await;
    drop(end_on_drop);
    Ok((pacing.await??, output))
}

/// Sets the end of an open loop, also if the loop is cancelled.
struct EndOnDrop(Arc<OnceLock<Instant>>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.get_or_init(Instant::now);
    }
}

/// Starts every call that is scheduled before `end`, and waits for their results. Blocks the thread.
fn pace<F>(
    began: Instant,
    end: &OnceLock<Instant>,
    per_second: f64,
    call: impl Fn(u32) -> F,
) -> anyhow::Result<LoadResult>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let (runtime, mut tasks, mut all) = (Handle::current(), JoinSet::new(), LoadResult::new()?);
    let mut record = |finished: Result<(Result<(), String>, Duration, Duration), JoinError>| {
        let (outcome, late, latency) = finished.context("a call did not finish")?;
        all.record(outcome, latency);
        all.late_us.record(u64::try_from(late.as_micros())?)?;
        anyhow::Ok(())
    };
    for number in 0_u32.. {
        let scheduled = began + Duration::from_secs_f64(f64::from(number) / per_second);
        std::thread::sleep(scheduled.saturating_duration_since(Instant::now()));
        if end.get().is_some_and(|end| scheduled >= *end) {
            break;
        }
        while let Some(finished) = tasks.try_join_next() {
            record(finished)?;
        }
        if tasks.len() >= IN_FLIGHT_MAX
            && let Some(finished) = runtime.block_on(tasks.join_next())
        {
            record(finished)?;
        }
        let response = call(number);
        tasks.spawn(async move {
            let late = scheduled.elapsed();
            (response.await, late, scheduled.elapsed())
        });
    }
    while let Some(finished) = runtime.block_on(tasks.join_next()) {
        record(finished)?;
    }
    all.took = began.elapsed();
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[tokio::test]
    async fn open_loop_counts_a_stall_as_latency() -> anyhow::Result<()> {
        // The server responds to nothing until the load has run for 200 ms.
        let (resume, resumed) = tokio::sync::watch::channel(false);
        let stall = async {
            tokio::time::sleep(Duration::from_millis(200)).await;
            resume.send_replace(true);
        };
        let (measured, _) = open_loop(500.0, stall, move |_| {
            let mut resumed = resumed.clone();
            async move {
                resumed
                    .wait_for(|resumed| *resumed)
                    .await
                    .map(drop)
                    .map_err(|error| error.to_string())
            }
        })
        .await?;
        assert!(measured.succeeded >= 100, "calls: {}", measured.succeeded);
        assert_eq!(measured.late_us.len(), measured.succeeded);
        let slow = measured.latency_us.count_between(100_000, LATENCY_US_MAX);
        assert!(
            slow >= 50,
            "the first 50 calls should wait at least 100 ms, but only {slow} did"
        );
        Ok(())
    }

    #[tokio::test]
    async fn closed_loop_counts_failures_separately() -> anyhow::Result<()> {
        let failed = Arc::new(AtomicBool::new(false));
        let measured = closed_loop(2, Duration::from_millis(100), move |_, _| {
            let fails = !failed.swap(true, Ordering::Relaxed);
            async move {
                tokio::time::sleep(Duration::from_millis(5)).await;
                if fails { Err("once".to_owned()) } else { Ok(()) }
            }
        })
        .await?;
        assert_eq!(measured.failed, 1);
        assert!(measured.succeeded >= 1);
        assert_eq!(measured.latency_us.len(), measured.succeeded);
        assert_eq!(measured.first_failure.as_deref(), Some("once"));
        Ok(())
    }
}
