//! Checks whether a running node's files would start it again, and with which settings.

mod data_files;

use crate::config::Config;
use data_files::DataFiles;
use kms_proto::admin::v1::NodeConfiguration;
use kms_text::stamp::awaiting_restart;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

/// The longest interval between checks. A status request starts a check earlier.
const INTERVAL: Duration = Duration::from_secs(60);

/// How long a result is reused.
const RESULT_AGE_MAX: Duration = Duration::from_secs(2);

/// How long the status waits for a check, because the disk may hang.
const WAIT_MAX: Duration = Duration::from_millis(300);

/// How long the status waits for the digests, which have no earlier result to fall back on.
const DIGESTS_WAIT_MAX: Duration = Duration::from_millis(700);

/// How long a check may run before it counts as a problem.
const CHECK_DURATION_MAX: Duration = Duration::from_secs(30);

/// The handle of the task that checks the files.
pub struct RestartCheck {
    /// Locked while the digests are read, so that a hanging disk blocks only one thread.
    config: Arc<Mutex<Arc<Config>>>,
    wanted: Arc<Notify>,
    latest: watch::Receiver<(Instant, Vec<String>)>,
}

impl RestartCheck {
    /// Starts the task, which ends after the handle is dropped.
    pub fn start(config: &Config) -> Self {
        let (sender, latest) = watch::channel((Instant::now(), Vec::new()));
        let files = Arc::new(DataFiles::new(config.data_dir.clone(), config.audit_folder()));
        let config = Arc::new(config.clone());
        let wanted = Arc::<Notify>::default();
        let handle = Self {
            config: Arc::new(Mutex::new(Arc::clone(&config))),
            wanted: Arc::clone(&wanted),
            latest,
        };

        tokio::spawn(async move {
            let gauge = metrics::gauge!("kms_restart_problems");
            gauge.set(0.0);
            let unloaded = metrics::gauge!("kms_config_unloaded_sections");
            unloaded.set(0.0);
            let publish = |problems: Vec<String>| {
                gauge.set(problems.len() as f64);
                sender.send_replace((Instant::now(), problems));
            };

            while !sender.is_closed() {
                let _ = timeout(INTERVAL, wanted.notified()).await;
                let config = Arc::clone(&config);
                let files = Arc::clone(&files);
                let unloaded = unloaded.clone();
                let check = tokio::task::spawn_blocking(move || {
                    let digests = config.describe_files().unwrap_or_default();
                    unloaded.set(awaiting_restart(&digests.loaded, &digests.on_disk).len() as f64);
                    [config.restart_problems(), files.problems()].concat()
                });
                await_check(check, CHECK_DURATION_MAX, &publish).await;
            }
        });

        handle
    }

    /// Describes the files as they are now, because a script asks as soon as it has installed them.
    pub async fn configuration(&self) -> Option<NodeConfiguration> {
        let read = async {
            let config = Arc::clone(&self.config).lock_owned().await;
            tokio::task::spawn_blocking(move || config.describe_files()).await
        };
        match timeout(DIGESTS_WAIT_MAX, read).await {
            Ok(Ok(described)) => described,
            _ => Some(NodeConfiguration::default()),
        }
    }

    /// Returns the reasons why the node would not start.
    pub async fn problems(&self) -> Vec<String> {
        #[cfg(feature = "faults")]
        if crate::faults::hides_restart_problems() {
            return Vec::new();
        }
        let mut latest = self.latest.clone();
        if latest.borrow_and_update().0.elapsed() > RESULT_AGE_MAX {
            self.wanted.notify_one();
            let _ = timeout(WAIT_MAX, latest.changed()).await;
        }
        latest.borrow().1.clone()
    }
}

/// Publishes the result of a check. A check that exceeds `limit` is itself a problem until it finishes.
async fn await_check(mut check: JoinHandle<Vec<String>>, limit: Duration, publish: &impl Fn(Vec<String>)) {
    let result = match timeout(limit, &mut check).await {
        Ok(result) => result,
        Err(_) => {
            publish(vec![format!(
                "reading them has taken over {} s, so check the disk",
                limit.as_secs()
            )]);
            check.await
        }
    };
    if let Ok(problems) = result {
        publish(problems);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    #[tokio::test]
    async fn hanging_check_is_a_problem_until_it_finishes() {
        let reported = Arc::new(Notify::new());
        let awaited = Arc::clone(&reported);
        let check = tokio::spawn(async move {
            awaited.notified().await;
            Vec::new()
        });
        let counts = RefCell::new(Vec::new());
        let publish = |problems: Vec<String>| {
            counts.borrow_mut().push(problems.len());
            reported.notify_one();
        };
        await_check(check, Duration::ZERO, &publish).await;
        assert_eq!(counts.into_inner(), [1_usize, 0]);
    }
}
