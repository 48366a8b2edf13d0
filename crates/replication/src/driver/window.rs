//! Adapts the data in flight to the link, so that requests over a slow link finish within their timeout.

use std::time::Duration;

use crate::limits::Limits;

/// The size of the first request after a failure.
const BATCH_BYTES_MIN: usize = 16 << 10;

/// The size and the number of the requests to one peer. After a failure, requests are small and sent one at a
/// time. Their size doubles while they finish quickly.
#[derive(Default)]
pub(super) struct Window {
    reduced_bytes: Option<usize>,
}

impl Window {
    pub(super) fn batch_bytes(&self, limits: &Limits) -> usize {
        limits.batch_bytes().min(self.reduced_bytes.unwrap_or(usize::MAX))
    }

    pub(super) fn batches(&self, limits: &Limits) -> usize {
        self.reduced_bytes.map_or(limits.batches_in_flight_max, |_| 1)
    }

    pub(super) fn record_failure(&mut self) {
        self.reduced_bytes = Some(BATCH_BYTES_MIN);
    }

    pub(super) fn record_success(&mut self, took: Duration, limits: &Limits) {
        if took < limits.call_timeout / 4 {
            let doubled = self.reduced_bytes.map(|bytes| bytes * 2);
            self.reduced_bytes = doubled.filter(|bytes| *bytes <= limits.batch_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_shrinks_on_failure_and_grows_after_quick_calls() {
        let (limits, mut window) = (Limits::default(), Window::default());
        let size = |window: &Window| (window.batches(&limits), window.batch_bytes(&limits));
        window.record_failure();
        window.record_success(Duration::from_secs(2), &limits);
        assert_eq!(size(&window), (1, BATCH_BYTES_MIN));
        for _ in 0..7 {
            window.record_success(Duration::ZERO, &limits);
        }
        assert_eq!(size(&window), (4, 1 << 20));
    }
}
