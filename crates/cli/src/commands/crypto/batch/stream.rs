//! Keeps a few batches in flight, writes their results in input order, and reports how the run ended.

use std::rc::Rc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use zeroize::Zeroizing;

use super::destination::Destination;
use super::entry::Entry;
use super::progress::Progress;
use super::reader::{Batch, Batches};
use super::sender::Sender;
use crate::failure::Failure;

/// The most batches that are being sent, or that wait for an earlier one.
const BATCHES_IN_FLIGHT_MAX: usize = 4;

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// The tasks that complete the batches, in input order.
type Tasks = mpsc::Receiver<JoinHandle<Result<Batch, Failure>>>;

/// The output side of one run.
pub(super) struct Run {
    /// Whether plaintexts are written as text instead of base64.
    pub(super) is_text: bool,
    /// The number of the input line after the last one that has a result.
    pub(super) next_line: u64,
    pub(super) destination: Destination,
    pub(super) progress: Progress,
}

impl Run {
    /// Sends all batches and writes their results.
    pub(super) async fn process(mut self, batches: Batches, sender: Sender) -> Result<(), Failure> {
        let written = LocalSet::new()
            .run_until(self.write_all(batches, Rc::new(sender)))
            .await;
        self.progress.erase();
        let Err(cause) = written else {
            self.destination.finish()?;
            return self.progress.finish();
        };
        let output = self.destination.abandon();
        if !self.progress.has_results() {
            return Err(cause);
        }
        Err(Failure::BatchStopped {
            cause: Box::new(cause),
            written: format!(
                "{} has the results of {}",
                output.display(),
                self.progress.summary()
            ),
            next_line: self.next_line,
        })
    }

    async fn write_all(&mut self, batches: Batches, sender: Rc<Sender>) -> Result<(), Failure> {
        // A write to a pipe can block indefinitely, so signals are caught only if the output is a file.
        let interrupted = interruption(self.destination.is_file())?;
        let mut interrupted = std::pin::pin!(interrupted);
        let mut tasks = start_tasks(batches, Rc::clone(&sender));
        let mut redraw = tokio::time::interval(REDRAW_INTERVAL);
        redraw.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let mut next = std::pin::pin!(next_batch(&mut tasks));
            let batch = loop {
                tokio::select! {
                    biased;
                    () = &mut interrupted => return Err(Failure::Interrupted),
                    _ = redraw.tick() => self.progress.draw(sender.retry_cause().as_deref()),
                    batch = &mut next => break batch?,
                }
            };
            match batch {
                Some(batch) => self.write(batch).await?,
                None => return Ok(()),
            }
        }
    }

    async fn write(&mut self, mut batch: Batch) -> Result<(), Failure> {
        // A buffer that had to grow would leave copies of plaintexts behind.
        let sizes = batch.entries.iter().map(Entry::result_bytes);
        let mut lines = Zeroizing::new(Vec::with_capacity(sizes.sum()));
        for entry in &mut batch.entries {
            if self.is_text {
                entry.require_text();
            }
            let formatted = entry.write_result(self.is_text, &mut lines);
            formatted.map_err(|error| Failure::local("cannot format a result")(error.into()))?;
        }
        self.destination.write(lines).await?;
        self.progress.add(&batch.entries, batch.position);
        self.next_line = batch
            .entries
            .last()
            .map_or(self.next_line, |entry| entry.line + 1);
        Ok(())
    }
}

/// Starts a task for each batch, as soon as the queue has space.
fn start_tasks(mut batches: Batches, sender: Rc<Sender>) -> Tasks {
    // The oldest task has left the queue, and is being waited for.
    let (queue, tasks) = mpsc::channel(BATCHES_IN_FLIGHT_MAX - 1);
    spawn_local(async move {
        while let (Ok(place), Some(batch)) = (queue.reserve().await, batches.recv().await) {
            let sender = Rc::clone(&sender);
            place.send(spawn_local(async move {
                let mut batch = batch?;
                sender.complete(&mut batch.entries).await?;
                Ok(batch)
            }));
        }
    });
    tasks
}

/// Waits for the oldest batch in flight. Returns `None` after the last one.
async fn next_batch(tasks: &mut Tasks) -> Result<Option<Batch>, Failure> {
    let Some(task) = tasks.recv().await else {
        return Ok(None);
    };
    let ended = task.await;
    ended
        .map_err(|error| Failure::local("cannot send a batch")(error.into()))?
        .map(Some)
}

/// Returns a future that is ready after SIGINT or SIGTERM if `is_caught`, and otherwise never.
fn interruption(is_caught: bool) -> Result<impl Future<Output = ()> + use<>, Failure> {
    let listen = || Ok((signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?));
    let signals = is_caught.then(listen).transpose();
    let signals = signals.map_err(Failure::local("cannot listen for signals"))?;
    Ok(async move {
        match signals {
            Some((mut interrupt, mut terminate)) => tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            },
            None => std::future::pending().await,
        }
    })
}
