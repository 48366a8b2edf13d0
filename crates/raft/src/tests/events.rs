//! Automatic key events are recorded at least once, even if the node crashes while it records them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kms_domain::Command;
use kms_domain::model::command::ScheduleKeyDeletion;
use kms_domain::model::key_event::{KeyEvent, KeyEventKind};
use tokio::sync::{Semaphore, mpsc};

use super::old_disks::copy_folder;
use super::proposals::{create_key, key_name, proposal, pulse, write};
use super::region::TestRegion;
use super::timing::finishes;
use crate::EventRecorder;

const DAY_MS: u64 = 86_400_000;

/// Reports each event, and then waits for a permit before it returns.
struct GatedRecorder {
    events: mpsc::UnboundedSender<(u64, KeyEvent)>,
    gate: Semaphore,
}

impl EventRecorder for GatedRecorder {
    fn record(&self, events: Vec<(u64, KeyEvent)>) -> BoxFuture<'_, ()> {
        events
            .into_iter()
            .for_each(|event| self.events.send(event).unwrap());
        Box::pin(async { drop(self.gate.acquire().await) })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn event_is_repeated_after_a_crash_during_recording() {
    let (events, mut recorded) = mpsc::unbounded_channel();
    let recorder = Arc::new(GatedRecorder {
        events,
        gate: Semaphore::new(0),
    });
    let mut region = TestRegion::new();
    region.recorder = Arc::clone(&recorder) as _;
    region.start(1).await;
    region.bootstrap(1).await;
    let schedule = proposal(Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
        key: key_name(1),
        pending_window_days: 7,
    }));
    for proposal in [create_key(1), schedule, pulse(DAY_MS), pulse(60 * DAY_MS)] {
        write(&region.node(1), &proposal).await;
    }
    let mut next = async || finishes("an event is recorded", recorded.recv()).await.unwrap();
    let first = next().await;
    assert_eq!(first.1.kind, KeyEventKind::Deleted);

    // Copy the disk as a crash would leave it. An image that ignored the recorder would be written by now.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let (folder, crashed) = (region.path(1), region.folder.path().join("crashed"));
    copy_folder(&folder, &crashed).unwrap();
    recorder.gate.add_permits(1);
    region.kill(1).await;
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::rename(crashed, folder).unwrap();

    region.start(1).await;
    assert_eq!(next().await, first);
}
