//! The monotonic clock by which rate limits refill. Tests can stop it and advance it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The system's monotonic clock, unless a test replaces it.
#[derive(Clone)]
pub struct RateClock {
    read: Arc<dyn Fn() -> Instant + Send + Sync>,
}

impl RateClock {
    /// Whether the clock of a node can differ from real time in this build.
    pub(crate) const CAN_STOP: bool = cfg!(feature = "faults");

    /// Returns the system's clock.
    #[cfg(not(feature = "faults"))]
    pub fn new(_data_dir: &Path) -> Self {
        Self {
            read: Arc::new(Instant::now),
        }
    }

    /// Creates a clock that stands still while `data_dir` has the file `fault-rate-clock-ms`. It then shows
    /// the instant at which it first read the file, plus the number of milliseconds in the file.
    #[cfg(feature = "faults")]
    pub fn new(data_dir: &Path) -> Self {
        let file = data_dir.join("fault-rate-clock-ms");
        let stopped_at = std::sync::OnceLock::new();
        let read = move || match std::fs::read_to_string(&file) {
            Ok(text) => {
                let elapsed = Duration::from_millis(text.trim().parse().unwrap_or(0));
                *stopped_at.get_or_init(Instant::now) + elapsed
            }
            Err(_) => Instant::now(),
        };
        Self { read: Arc::new(read) }
    }

    /// Returns a clock that stands still, and a function that advances it by a number of milliseconds.
    pub fn stopped() -> (Self, impl Fn(u64)) {
        let stopped_at = Instant::now();
        let elapsed_ms = Arc::new(AtomicU64::new(0));
        let shown_ms = Arc::clone(&elapsed_ms);
        let read = Arc::new(move || stopped_at + Duration::from_millis(shown_ms.load(Ordering::Relaxed)));
        let advance_ms = move |ms| {
            elapsed_ms.fetch_add(ms, Ordering::Relaxed);
        };
        (Self { read }, advance_ms)
    }

    /// Returns the current time.
    pub fn now(&self) -> Instant {
        (self.read)()
    }
}
