//! The monotonic clock by which rate limits refill. Tests can stop it and advance it.

#[cfg(any(test, feature = "faults"))]
use std::sync::Arc;
use std::time::Instant;

/// The system's monotonic clock, unless a test replaces it. It has no fields in a production build.
#[derive(Clone)]
pub(crate) struct RateClock {
    #[cfg(any(test, feature = "faults"))]
    read: Arc<dyn Fn() -> Instant + Send + Sync>,
}

#[cfg(not(any(test, feature = "faults")))]
impl RateClock {
    /// Whether the clock can differ from real time in this build.
    pub(crate) const CAN_STOP: bool = false;

    pub(crate) fn new(_data_dir: &std::path::Path) -> Self {
        Self {}
    }

    pub(crate) fn now(&self) -> Instant {
        Instant::now()
    }
}

#[cfg(any(test, feature = "faults"))]
impl RateClock {
    /// Whether the clock can differ from real time in this build.
    pub(crate) const CAN_STOP: bool = true;

    /// Creates a clock that stands still while `data_dir` has the file `fault-rate-clock-ms`. It then shows
    /// the instant at which it first read the file, plus the number of milliseconds in the file.
    pub(crate) fn new(data_dir: &std::path::Path) -> Self {
        let file = data_dir.join("fault-rate-clock-ms");
        let stopped_at = std::sync::OnceLock::new();
        let read = move || match std::fs::read_to_string(&file) {
            Ok(text) => {
                let elapsed = std::time::Duration::from_millis(text.trim().parse().unwrap_or(0));
                *stopped_at.get_or_init(Instant::now) + elapsed
            }
            Err(_) => Instant::now(),
        };
        Self { read: Arc::new(read) }
    }

    pub(crate) fn now(&self) -> Instant {
        (self.read)()
    }
}

#[cfg(test)]
impl RateClock {
    /// Returns a clock that stands still, and a function that advances it by a number of milliseconds.
    pub(crate) fn stopped() -> (Self, impl Fn(u64)) {
        let now = Arc::new(std::sync::Mutex::new(Instant::now()));
        let shown = Arc::clone(&now);
        let read = Arc::new(move || *shown.lock().unwrap());
        let advance_ms = move |ms| *now.lock().unwrap() += std::time::Duration::from_millis(ms);
        (Self { read }, advance_ms)
    }
}
