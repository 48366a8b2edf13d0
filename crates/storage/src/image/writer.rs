//! The image's background writer thread and its size-limited queue.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::journal::Journal;
use super::{ImageBatch, ImageChanges, ImageMeta, ImageOptions, ImageRows};
use crate::disk_space::Writable;
use crate::log::LogStore;

/// The approximate size of one write batch.
const WRITE_BATCH_BYTES: usize = 1 << 20;

/// The free space required to write the image. Below it, the space is left to the log and the snapshots.
const FREE_BYTES_MIN: u64 = 32 << 20;

/// Whether the image is tracking the applied state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// The image is disabled until the node restarts.
    Off,
    /// Changes are queued and written, after any pending rebuild.
    Following,
    /// Changes are dropped until a rebuild supplies the complete state.
    NeedsRebuild,
}

/// The writer's next task.
enum Work {
    Changes(ImageChanges, ImageMeta),
    Rebuild(ImageRows, ImageMeta),
}

struct State {
    mode: Mode,
    queue: VecDeque<ImageBatch>,
    queue_bytes: usize,
    /// The bytes that a rebuild has written. Until the changes that waited for the rebuild are written too, the
    /// queue may exceed its limit by this much. Otherwise, a large image could never be rebuilt under load.
    rebuilt_bytes: usize,
    rebuild: Option<(ImageRows, ImageMeta)>,
    /// Incremented whenever the queue is reset, so that the writer can recognize work from before the reset.
    generation: u64,
    last_rebuild: Option<Instant>,
    /// The free space required before a rebuild is requested.
    rebuild_free_bytes_min: u64,
    persisted_index: Option<u64>,
    closing: bool,
}

pub(super) struct Shared {
    log: LogStore,
    options: ImageOptions,
    state: Mutex<State>,
    work: Condvar,
}

impl Shared {
    pub(super) fn new(log: LogStore, options: ImageOptions, following: bool) -> Self {
        let mode = if following {
            Mode::Following
        } else {
            Mode::NeedsRebuild
        };
        let state = State {
            mode,
            queue: VecDeque::new(),
            queue_bytes: 0,
            rebuilt_bytes: 0,
            rebuild: None,
            generation: 0,
            last_rebuild: None,
            rebuild_free_bytes_min: FREE_BYTES_MIN,
            persisted_index: None,
            closing: false,
        };
        Self {
            log,
            options,
            state: Mutex::new(state),
            work: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nothing panics while holding the image's lock")
    }

    pub(super) fn persist(&self, batch: ImageBatch) {
        let bytes = size_bytes(&batch);

        let mut state = self.lock();
        if state.mode != Mode::Following {
            return;
        }
        if state.queue_bytes + bytes > self.options.queue_bytes_max.saturating_add(state.rebuilt_bytes) {
            tracing::warn!(
                bytes_max = self.options.queue_bytes_max,
                "the state image has fallen too far behind and will be rebuilt"
            );
            state.reset(Mode::NeedsRebuild);
            return;
        }

        // The writer waits without a timeout only while it has nothing to do.
        let was_idle = state.is_idle();
        state.queue_bytes += bytes;
        state.queue.push_back(batch);
        drop(state);
        if was_idle {
            self.work.notify_one();
        }
    }

    pub(super) fn needs_rebuild(&self) -> bool {
        let state = self.lock();
        let pause = Duration::from_millis(self.options.rebuild_interval_ms_min);
        state.mode == Mode::NeedsRebuild
            && state.last_rebuild.is_none_or(|last| last.elapsed() >= pause)
            && self.has_free_space(state.rebuild_free_bytes_min)
    }

    /// Returns whether the disk has `free_bytes_min` available and the log is not using its reserve. Unknown
    /// free space counts as enough.
    fn has_free_space(&self, free_bytes_min: u64) -> bool {
        let free = self.log.reserve().free_bytes();
        self.log.writable() == Writable::Everything && free.is_none_or(|free| free >= free_bytes_min)
    }

    pub(super) fn rebuild(&self, rows: ImageRows, meta: ImageMeta) {
        let mut state = self.lock();
        if state.mode == Mode::Off {
            return;
        }
        state.reset(Mode::Following);
        state.rebuild = Some((rows, meta));
        drop(state);
        self.work.notify_one();
    }

    pub(super) fn mark_for_rebuild(&self, reason: &str) {
        let mut state = self.lock();
        if state.mode != Mode::Off {
            tracing::info!(reason, "the state image will be rebuilt");
            state.reset(Mode::NeedsRebuild);
        }
    }

    pub(super) fn persisted_index(&self) -> Option<u64> {
        self.lock().persisted_index
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        let state = self.lock();
        state.mode != Mode::Off && state.persisted_index.is_none()
    }

    pub(super) fn close(&self) {
        self.lock().closing = true;
        self.work.notify_one();
    }

    /// Waits for work whose log entries are durable. `None` when the image is closed.
    fn next_work(&self) -> Option<(Work, u64)> {
        let mut state = self.lock();
        loop {
            let flushed = self.log.flushed_index();
            if let Some(work) = state.take_work(flushed) {
                return Some((work, state.generation));
            }
            if state.closing {
                return None;
            }
            let poisoned = "nothing panics while holding the image's lock";
            state = if state.is_idle() {
                self.work.wait(state).expect(poisoned)
            } else {
                // The entries are not durable yet. The log does not wake this thread, so poll.
                self.work
                    .wait_timeout(state, self.options.gather())
                    .expect(poisoned)
                    .0
            };
        }
    }

    /// Pauses so that changes accumulate into a larger batch, unless a full batch is waiting. Closing the
    /// image ends the pause.
    fn gather(&self) {
        let state = self.lock();
        let gathered = self
            .work
            .wait_timeout_while(state, self.options.gather(), |state| {
                !state.closing && state.queue_bytes < WRITE_BATCH_BYTES
            });
        drop(gathered.expect("nothing panics while holding the image's lock"));
    }

    fn is_current(&self, generation: u64) -> bool {
        let state = self.lock();
        state.generation == generation && !state.closing
    }

    fn record_write(&self, generation: u64, index: u64, rebuilt: bool) {
        let mut state = self.lock();
        if rebuilt {
            state.last_rebuild = Some(Instant::now());
        }
        if state.generation == generation {
            state.persisted_index = Some(index);
        }
    }

    fn record_failure(&self, mode: Mode) {
        let mut state = self.lock();
        state.last_rebuild = Some(Instant::now());
        state.reset(mode);
    }
}

impl State {
    fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.rebuild.is_none()
    }

    /// Discards all queued work and switches to `mode`.
    fn reset(&mut self, mode: Mode) {
        self.mode = mode;
        self.generation += 1;
        self.queue.clear();
        self.queue_bytes = 0;
        self.rebuilt_bytes = 0;
        self.rebuild = None;
        self.persisted_index = None;
    }

    /// Removes the next task whose log entries are durable. A pending rebuild comes first, but is not started
    /// during shutdown. Otherwise queued changes are merged into one batch.
    fn take_work(&mut self, flushed: Option<u64>) -> Option<Work> {
        if let Some((_, meta)) = &self.rebuild {
            if self.closing || Some(meta.applied.index) > flushed {
                return None;
            }
            return self.rebuild.take().map(|(rows, meta)| Work::Rebuild(rows, meta));
        }
        let mut changes = ImageChanges::default();
        let mut last = None;
        while changes.encoded_bytes() < WRITE_BATCH_BYTES
            && let Some(batch) = self
                .queue
                .pop_front_if(|batch| Some(batch.meta.applied.index) <= flushed)
        {
            self.queue_bytes -= size_bytes(&batch);
            changes.append(&batch.changes);
            last = Some(batch.meta);
        }
        if self.queue.is_empty() {
            self.rebuilt_bytes = 0;
        }
        last.map(|meta| Work::Changes(changes, meta))
    }
}

fn size_bytes(batch: &ImageBatch) -> usize {
    size_of::<ImageBatch>() + batch.changes.memory_bytes()
}

/// Starts the writer thread. If that fails, logs a warning and disables the image.
pub(super) fn spawn(shared: Arc<Shared>, image: Journal) -> Option<JoinHandle<()>> {
    let own = Arc::clone(&shared);
    let spawned = std::thread::Builder::new()
        .name("kms-image-writer".to_owned())
        .spawn(move || run(&own, image));
    spawned
        .map_err(|error| {
            tracing::warn!(%error, "cannot start the image writer; the image is disabled until restart");
            shared.record_failure(Mode::Off);
        })
        .ok()
}

const NO_SPACE: &str = "the disk has too little free space";

/// Writes until the image is closed. Catches panics, because a rebuild runs the caller's iterator.
fn run(shared: &Shared, mut image: Journal) {
    while let Some((work, generation)) = shared.next_work() {
        let done = catch_unwind(AssertUnwindSafe(|| write(shared, &mut image, work, generation)));
        let done = done.unwrap_or_else(|_| Err("the image writer panicked".to_owned()));
        if let Err(reason) = done {
            tracing::warn!(%reason, "discarding the state image");
            // A stale image is useless, and the log may need its disk space.
            if let Err(reason) = image.wipe() {
                tracing::warn!(%reason, "cannot delete the state image");
            }
            shared.record_failure(Mode::NeedsRebuild);
        }
        shared.gather();
    }
}

fn write(shared: &Shared, image: &mut Journal, work: Work, generation: u64) -> Result<(), String> {
    if !shared.has_free_space(FREE_BYTES_MIN) {
        return Err(NO_SPACE.to_owned());
    }
    match work {
        Work::Changes(changes, meta) => {
            image.append(&changes)?;
            image.write_head(&meta)?;
            shared.record_write(generation, meta.applied.index, false);
            if image.is_wasteful() {
                shared.mark_for_rebuild("most of it is obsolete");
                // The rebuild may have to wait for the disk space that this frees.
                image.wipe()?;
            }
            Ok(())
        }
        Work::Rebuild(rows, meta) => {
            image.wipe()?;
            write_all(shared, image, rows, &meta, generation)
        }
    }
}

/// Writes a complete state. The head comes last and marks the image as complete. Returns early if the rebuild
/// is cancelled.
fn write_all(
    shared: &Shared,
    image: &mut Journal,
    rows: ImageRows,
    meta: &ImageMeta,
    generation: u64,
) -> Result<(), String> {
    let free_before = shared.log.reserve().free_bytes();
    let mut changes = ImageChanges::default();
    for (key, value) in rows {
        changes.push(&key, None, Some(&value));
        if changes.encoded_bytes() >= WRITE_BATCH_BYTES {
            if !shared.is_current(generation) {
                return Ok(());
            }
            if !shared.has_free_space(FREE_BYTES_MIN) {
                // The free space was not enough, so wait for more before the next attempt.
                shared.lock().rebuild_free_bytes_min = free_before.unwrap_or(0) + FREE_BYTES_MIN;
                return Err(NO_SPACE.to_owned());
            }
            let full = std::mem::take(&mut changes);
            image.append(&full)?;
            shared.lock().rebuilt_bytes += full.encoded_bytes();
        }
    }

    image.append(&changes)?;
    image.write_head(meta)?;
    image.close()?;

    shared.lock().rebuild_free_bytes_min = FREE_BYTES_MIN;
    shared.record_write(generation, meta.applied.index, true);
    tracing::info!(index = meta.applied.index, "finished rebuilding the state image");
    Ok(())
}
