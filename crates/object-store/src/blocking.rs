//! Runs file operations that may never return, such as those on a hung network mount.
//!
//! They get threads of their own. In tokio's pool they would take threads from the rest of the process, and
//! keep it from exiting.

use crate::{Error, ErrorKind, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// The most threads that one store occupies.
pub(crate) const THREADS_MAX: usize = 4;

/// A limited number of threads, and a time limit for the work on them.
#[derive(Clone)]
pub(crate) struct Threads {
    permits: Arc<Semaphore>,
    timeout: Duration,
}

impl Threads {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(THREADS_MAX)),
            timeout,
        }
    }

    /// Runs `work` on a thread. Work that exceeds the time limit may still complete later.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let running = async {
            let permit = Arc::clone(&self.permits).acquire_owned().await;
            let (sender, receiver) = oneshot::channel();
            spawn(move || {
                // The caller may have timed out.
                let _ = sender.send(work());
                drop(permit);
            })?;
            let result = receiver.await;
            result.map_err(|_| Error::new(ErrorKind::Other, "the thread for the file operation failed"))?
        };
        tokio::time::timeout(self.timeout, running).await.map_err(|_| {
            let seconds = self.timeout.as_secs();
            let message = format!("the file system did not respond within {seconds} s; check the mount");
            Error::new(ErrorKind::Unreachable, message)
        })?
    }
}

/// Starts a thread that is never joined.
pub(crate) fn spawn(work: impl FnOnce() + Send + 'static) -> Result<()> {
    let builder = std::thread::Builder::new().name("object-store".to_owned());
    builder.spawn(work).map(drop).map_err(Error::from)
}
