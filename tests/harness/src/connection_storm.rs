//! AWS callers that all connect at once, as they do when a site fails, and reconnect after an error.

use crate::http_callers::{Call, Callers, Target};
use crate::wait::until;
use anyhow::ensure;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

/// The time within which every caller must have had a successful call.
const ANSWERED_WITHIN: Duration = Duration::from_secs(120);

/// What the callers have seen so far.
#[derive(Debug, Clone, Default)]
pub struct Counts {
    /// The callers that have had a successful call.
    pub answered_callers: usize,
    /// The successful calls.
    pub succeeded: u64,
    /// The calls that had an error response, such as ThrottlingException.
    pub rejected: u64,
    /// The calls whose connection was refused, closed or reset before the response.
    pub resets: u64,
    /// The first failure of either kind.
    pub first_failure: Option<String>,
}

/// Running callers, each with a connection of its own. Dropping this value stops them.
pub struct Storm {
    tasks: JoinSet<()>,
    counts: Arc<Mutex<Counts>>,
}

impl Storm {
    /// Starts `count` callers that repeat `call`, with `pause` after each success. A failed call is repeated
    /// immediately.
    ///
    /// # Errors
    /// Fails if this process may not open enough files.
    pub fn start(target: &Target, call: &Call, count: usize, pause: Duration) -> anyhow::Result<Self> {
        allow_open_files(count)?;

        let callers = Callers::new(target, count);
        let counts = Arc::new(Mutex::new(Counts::default()));
        let mut tasks = JoinSet::new();
        for caller in 0..count {
            tasks.spawn(repeat(
                callers.clone(),
                caller,
                call.clone(),
                pause,
                Arc::clone(&counts),
            ));
        }
        Ok(Self { tasks, counts })
    }

    pub fn counts(&self) -> Counts {
        self.counts.lock().unwrap().clone()
    }

    /// Waits until every caller has had a successful call, and returns the counts.
    ///
    /// # Errors
    /// Fails with the counts if that takes too long.
    pub async fn all_answered(&self) -> anyhow::Result<Counts> {
        until("a response for every caller", ANSWERED_WITHIN, || async {
            let counts = self.counts();
            ensure!(counts.answered_callers == self.tasks.len(), "{counts:?}");
            Ok(counts)
        })
        .await
    }
}

async fn repeat(callers: Callers, caller: usize, call: Call, pause: Duration, counts: Arc<Mutex<Counts>>) {
    let mut was_answered = false;
    loop {
        let signed = call.sign().unwrap();
        let outcome = callers.call(caller, &signed).await;
        let has_succeeded = matches!(&outcome, Ok((status, _)) if status.is_success());

        {
            let mut counts = counts.lock().unwrap();
            match outcome {
                Ok(_) if has_succeeded => {
                    counts.succeeded += 1;
                    counts.answered_callers += usize::from(!was_answered);
                    was_answered = true;
                }
                Ok((status, body)) => {
                    counts.rejected += 1;
                    let failure = format!("{status} {}", String::from_utf8_lossy(&body));
                    counts.first_failure.get_or_insert(failure);
                }
                Err(error) => {
                    counts.resets += 1;
                    counts.first_failure.get_or_insert(format!("{error:#}"));
                }
            }
        }

        if has_succeeded && !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}

/// Raises this process's limit of open files as far as permitted, which must be enough for `connections`.
fn allow_open_files(connections: usize) -> anyhow::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    ensure!(
        hard > connections as u64,
        "{connections} callers need more than {hard} open files"
    );
    Ok(setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?)
}
