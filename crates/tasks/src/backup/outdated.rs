//! Fences a region whose backup store shows that its state is outdated. A single site has no peer that could tell it.
//!
//! The store can show two things. A file with the region's own signature that its log lacks proves a rollback. A
//! restored incarnation that owns the store suggests that these are its old nodes, but it may be a practice restore.
//! The difference is that the real region runs during a practice restore, so each node records when it last ran.

use super::findings::lock;
use super::ownership::TAKE_BACK_WITHIN;
use super::schedule::POLL_INTERVAL;
use super::store::StoredFile;
use super::{Backups, StoreError};
use crate::leader::propose_at;
use futures_util::future::BoxFuture;
use kms_domain::model::command::RecordRestoredCopy;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::{Incarnation, Timestamp};
use kms_domain::{Command, Guard};
use kms_platform::clock::milliseconds;
use kms_platform::errors::OperationError;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// How long a starting node waits for the store's first response. It elects or finds a leader meanwhile.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long callers are then kept out until the whole check has ended.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a follower waits for the leader to act on the same finding.
const FENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two attempts to read the region's state.
const QUORUM_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The file in the data folder with the last time at which the node ran, and how often it is written.
const LAST_RUN_FILE: &str = "last-run";
const LAST_RUN_INTERVAL: Duration = Duration::from_millis(500);

/// The time for which the node was down before this start, by its own clock.
#[derive(Clone, Copy)]
pub(super) struct Downtime {
    /// Zero if it is not known.
    from: Timestamp,
    until: Timestamp,
}

impl Downtime {
    /// Whether a node that was down for this time belongs to the old nodes of a restore at `restored_at`.
    ///
    /// A node that ran after the restore, and has only restarted since, shows that the restore was for practice. After a
    /// longer absence it does not, because a running region would have taken its store back.
    fn was_replaced_at(self, restored_at: Timestamp) -> bool {
        let has_only_restarted = self.until.since_ms(self.from) < milliseconds(TAKE_BACK_WITHIN);
        restored_at < self.until && !(self.from >= restored_at && has_only_restarted)
    }
}

impl Backups {
    /// Returns a flag that becomes true when calls need not wait for [`Self::check_after_start`] any more.
    pub fn watch_first_check(&self) -> watch::Receiver<bool> {
        self.first_check.subscribe()
    }

    /// Checks whether the node has started on an outdated state, and records from then on that it runs.
    pub fn check_after_start(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let path = self.config.data_dir.join(LAST_RUN_FILE);
            let downtime = Downtime {
                until: self.creator.clock.own(),
                from: read_last_run(path.clone()).await.unwrap_or_default(),
            };
            let check = async {
                self.check_until_answered(downtime).await;

                // An old node must not look as if it had kept running, merely because an earlier start could not check.
                self.record_runs(path).await;
            };
            tokio::join!(Box::pin(check), Box::pin(self.end_wait_for_first_check()));
        })
    }

    /// Lets calls in if the store does not respond, or stops responding. The check then continues in the background.
    async fn end_wait_for_first_check(&self) {
        if let Ok(Ok(_)) = timeout(RESPONSE_TIMEOUT, self.store.marker()).await {
            self.await_quorum().await;
            sleep(CHECK_TIMEOUT).await;
        }
        self.first_check.send_replace(true);
    }

    async fn check_until_answered(&self, downtime: Downtime) {
        self.await_quorum().await;
        // A node that finds another leader cannot tell from its own downtime whether the region was down.
        let is_first_leader = self.creator.raft.is_leader();
        lock(&self.memory).region_downtime = is_first_leader.then_some(downtime);

        while let Err(error) = self.check_state(downtime, is_first_leader).await {
            tracing::debug!(%error, "cannot compare the region's state with its backup store yet");
            self.first_check.send_replace(true);
            sleep(POLL_INTERVAL).await;
        }
        self.first_check.send_replace(true);
    }

    async fn await_quorum(&self) {
        while self.current_view().await.is_err() {
            sleep(QUORUM_RETRY_DELAY).await;
        }
    }

    /// Fences the region if its state is outdated. Fails if the check must be repeated.
    async fn check_state(&self, downtime: Downtime, may_judge_copy: bool) -> Result<(), StoreError> {
        let view = self.current_view().await?;
        let region = view.state.region();
        let Some(region) = region.filter(|region| !region.fenced) else {
            return Ok(());
        };

        // A missing marker often means a missing mount, which may yet return.
        let Some(marker) = self.store.marker().await? else {
            return Err(StoreError::Other("the store has no marker".to_owned()));
        };
        if marker.owner != region.incarnation {
            let restored_at = self.store.restored_from(marker.owner, region.incarnation).await?;
            let is_replaced = restored_at.is_some_and(|time| downtime.was_replaced_at(time));
            if is_replaced && may_judge_copy {
                return self.fence_as_replaced_by(marker.owner).await;
            }
            if is_replaced {
                self.await_fence().await;
            }
        }

        // Any segment that the log lacks will do, so one page is enough.
        let covered = region.covered_index;
        let page = self.store.segments_after(region.incarnation, covered).await?;
        let newest = page.last().map(|(segment, _)| *segment);
        match self.check_not_rolled_back(region, None, newest).await {
            Err(StoreError::Refused(..)) => {
                self.await_fence().await;
                Ok(())
            }
            checked => checked,
        }
    }

    /// Fences the region if it was down when `copy` was restored from it, and returns whether it was. Its nodes may have
    /// started before the copy took over the store, which the check at their start then could not see.
    pub(super) async fn fence_if_replaced(
        &self,
        region: &Region,
        copy: Incarnation,
    ) -> Result<bool, StoreError> {
        let Some(downtime) = lock(&self.memory).region_downtime else {
            return Ok(false);
        };

        let restored_at = self.store.restored_from(copy, region.incarnation).await?;
        let is_replaced = restored_at.is_some_and(|time| downtime.was_replaced_at(time));
        if is_replaced {
            self.fence_as_replaced_by(copy).await?;
        }
        Ok(is_replaced)
    }

    async fn fence_as_replaced_by(&self, incarnation: Incarnation) -> Result<(), StoreError> {
        tracing::error!(copy = %incarnation, "this region was restored on other nodes; fencing it");
        self.fence(Command::RecordRestoredCopy(RecordRestoredCopy { incarnation }))
            .await?;

        // An operator who lifts this fence has said that the restore was for practice.
        lock(&self.memory).region_downtime = None;
        Ok(())
    }

    /// Fences the region permanently, if this node leads and `file`, which its log lacks, has the region's signature.
    /// Anyone who can write to the store could otherwise stop the region.
    pub(super) async fn fence_after_rollback(&self, region: &Region, file: &StoredFile) {
        if !self.creator.is_writer() {
            return;
        }
        let fenced = match self.read_back(region, file).await {
            Ok(()) => self.fence(Command::NoteDoubt(region.name.clone())).await,
            Err(error) => Err(error),
        };
        match fenced {
            Ok(()) => {
                tracing::error!(file = %file.name, "this region was rolled back, and has fenced itself")
            }
            Err(error) => tracing::warn!(%error, "cannot fence the region after an apparent rollback"),
        }
    }

    async fn fence(&self, command: Command) -> Result<(), StoreError> {
        if propose_at(
            &self.creator.raft,
            self.creator.clock.now(),
            Guard::default(),
            command,
        )
        .await
        {
            return Ok(());
        }
        Err(OperationError::Unavailable("the fence was not committed".to_owned()).into())
    }

    /// Gives the leader, which makes the same check, time to fence the region.
    async fn await_fence(&self) {
        let mut views = self.creator.raft.watch_views();
        let fenced = views.wait_for(|view| view.state.check_fence().is_err());
        let _is_fenced = timeout(FENCE_TIMEOUT, fenced).await.is_ok();
    }

    async fn record_runs(&self, path: PathBuf) {
        loop {
            let (path, now) = (path.clone(), self.creator.clock.own());
            if let Ok(Err(error)) = spawn_blocking(move || write_last_run(path, now)).await {
                tracing::debug!(%error, "cannot record that the node runs");
            }
            sleep(LAST_RUN_INTERVAL).await;
        }
    }
}

async fn read_last_run(path: PathBuf) -> Option<Timestamp> {
    let text = spawn_blocking(move || fs::read_to_string(path))
        .await
        .ok()?
        .ok()?;
    text.trim().parse().ok().map(Timestamp)
}

/// Overwrites the time in place, so that a full disk accepts it and a crash leaves no empty file. It is not synced.
fn write_last_run(path: PathBuf, now: Timestamp) -> io::Result<()> {
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.write_all(format!("{:020}\n", now.0).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_was_down_counts_as_replaced() {
        let restored_at = Timestamp(1_000_000);
        for (from, until, expected, story) in [
            (999_000, 1_001_000, true, "stopped before the restore"),
            (0, 1_001_000, true, "no record"),
            (1_001_000, 1_002_000, false, "restarted during a practice restore"),
            (1_001_000, 9_000_000, true, "stopped late, and started much later"),
            (500_000, 999_000, false, "running since before the restore"),
        ] {
            let downtime = Downtime {
                from: Timestamp(from),
                until: Timestamp(until),
            };
            assert_eq!(downtime.was_replaced_at(restored_at), expected, "{story}");
        }
    }
}
