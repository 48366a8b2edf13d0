//! Checks whether a running node's files would start it again.

use crate::config::Config;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// The interval between checks when nobody asks for the status.
const INTERVAL: Duration = Duration::from_secs(60);

/// How long a result is reused.
const RESULT_AGE_MAX: Duration = Duration::from_secs(2);

/// How long the status waits for a check, because the disk may hang.
const WAIT_MAX: Duration = Duration::from_millis(300);

/// The handle of the task that checks the files.
pub struct RestartCheck {
    wanted: Arc<Notify>,
    latest: watch::Receiver<(Instant, Vec<String>)>,
}

impl RestartCheck {
    /// Starts the task, which ends after the handle is dropped.
    pub fn start(config: &Config) -> Self {
        let (sender, latest) = watch::channel((Instant::now(), Vec::new()));
        let (config, wanted) = (Arc::new(config.clone()), Arc::<Notify>::default());
        let handle = Self {
            wanted: Arc::clone(&wanted),
            latest,
        };
        tokio::spawn(async move {
            while !sender.is_closed() {
                metrics::gauge!("kms_restart_problems").set(sender.borrow().1.len() as f64);
                let _ = timeout(INTERVAL, wanted.notified()).await;
                let config = Arc::clone(&config);
                if let Ok(problems) = tokio::task::spawn_blocking(move || config.restart_problems()).await {
                    sender.send_replace((Instant::now(), problems));
                }
            }
        });
        handle
    }

    /// Returns the reasons why the node would not start.
    pub async fn problems(&self) -> Vec<String> {
        let mut latest = self.latest.clone();
        if latest.borrow_and_update().0.elapsed() > RESULT_AGE_MAX {
            self.wanted.notify_one();
            let _ = timeout(WAIT_MAX, latest.changed()).await;
        }
        latest.borrow().1.clone()
    }
}
