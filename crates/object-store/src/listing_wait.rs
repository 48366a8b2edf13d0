//! Some servers list a new object only after a delay, although they serve it at once.

use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a bucket may take to list a new object.
const LAG_MAX: Duration = Duration::from_secs(20);

/// The time between two listings.
const PAUSE: Duration = Duration::from_secs(1);

/// Paces the listings of a caller that knows of an object, and must not take a delay for its loss.
pub struct ListingWait {
    deadline: Instant,
}

impl ListingWait {
    /// Starts to wait.
    pub fn start() -> Self {
        Self {
            deadline: Instant::now() + LAG_MAX,
        }
    }

    /// Whether an object that is still not listed counts as missing.
    pub fn is_over(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Waits until the next listing is due.
    pub async fn pause(&self) {
        sleep(PAUSE).await;
    }
}
