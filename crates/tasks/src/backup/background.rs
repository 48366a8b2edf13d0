//! Threads for work on whole backups, which must not delay requests.

use super::StoreError;
use kms_platform::errors::OperationError;

/// The nice(2) increment of the threads.
const NICE: i32 = 15;

/// Starts a thread of low priority. The node does not wait for it when it stops.
pub(super) fn spawn(work: impl FnOnce() + Send + 'static) -> Result<(), OperationError> {
    let started = std::thread::Builder::new().name("backup".to_owned()).spawn(|| {
        // On Linux, nice(2) affects only the calling thread and those that it starts.
        if let Err(error) = rustix::process::nice(NICE) {
            tracing::debug!(%error, "cannot lower the priority of the backup thread");
        }
        work();
    });
    started
        .map(drop)
        .map_err(|error| OperationError::Unavailable(format!("cannot start the backup thread: {error}")))
}

/// Runs `work` on such a thread, with a runtime of its own in which it may block. It must open its own store,
/// because connections end with their runtime.
pub(super) async fn run<T: Send + 'static>(
    work: impl AsyncFnOnce() -> T + Send + 'static,
) -> Result<T, StoreError> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    spawn(|| {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build();
        // The caller may have been cancelled.
        let _ = sender.send(runtime.map(|runtime| runtime.block_on(Box::pin(work()))));
    })?;
    let result = receiver.await.map_err(std::io::Error::other).flatten();
    result.map_err(|error| StoreError::Other(format!("the backup thread failed: {error}")))
}
