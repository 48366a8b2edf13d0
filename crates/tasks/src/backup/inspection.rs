//! The leader's frequent and cheap check that every file of the chain is present, has its size and can be read.

use super::coverage::{CHAIN_SEGMENTS_MAX, Coverage, Examined};
use super::findings::Cause;
use super::sharing::Wait;
use super::{Backups, Relation, StoreError};
use futures_util::{StreamExt, stream};
use kms_platform::config::Mode;
use kms_platform::object_stores::{Purpose, StoreHealth};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The time from one inspection to the next, for each file of the chain. A short chain is cheap to check often.
const INTERVAL_PER_FILE: Duration = Duration::from_millis(500);

/// The upper limit of that time, which leaves half a minute to report damage within two minutes.
const INTERVAL_MAX: Duration = Duration::from_secs(90);

/// How often a node checks whether it leads.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The limit on concurrent file reads. This leaves a thread and connections to the archiver.
const READS_MAX: usize = 3;

pub(super) async fn run(backups: &Backups, health: &StoreHealth) {
    let mut newest = backups.newest.subscribe();
    loop {
        if !backups.creator.is_writer() {
            health.succeeded(Purpose::BackupCheck);
            sleep(POLL_INTERVAL).await;
            continue;
        }

        let began = Instant::now();
        newest.mark_unchanged();
        let inspected = Box::pin(inspect(backups)).await;
        if !matches!(inspected, Ok(Some(_))) {
            backups.must_examine.store(true, Ordering::Relaxed);
        }

        let interval = match inspected {
            Err(error @ (StoreError::Store(_) | StoreError::Other(_))) => {
                health.failed(Purpose::BackupCheck, &error);
                super::schedule::POLL_INTERVAL
            }
            // The findings or the archiver report the other errors.
            inspected => {
                health.succeeded(Purpose::BackupCheck);
                let files = inspected.ok().flatten().unwrap_or(0);
                INTERVAL_PER_FILE
                    .saturating_mul(files.try_into().unwrap_or(u32::MAX))
                    .clamp(backups.list_interval(), INTERVAL_MAX)
            }
        };
        drop(timeout_at(began + interval, newest.changed()).await);
    }
}

/// Returns the number of files in the chain, or `None` if the archiver must not rely on what it knows.
async fn inspect(backups: &Backups) -> Result<Option<usize>, StoreError> {
    let Examined::Intact(coverage) = backups.examine().await? else {
        backups.requested.notify_one();
        return Ok(None);
    };
    if coverage.is_too_long(backups.creator.now()) {
        backups.requested.notify_one();
    }
    if let Some(reason) = find_unreadable(backups, &coverage).await? {
        backups.report_damage(&coverage.base, reason);
        return Ok(None);
    }
    if let Some(last) = coverage.files.last()
        && backups.creator.is_archiver()
    {
        backups.check_sharing(&last.name, Wait::ForAll).await?;
    }
    check_data_disk(backups, &coverage).await?;

    let store = &backups.store;
    let histories = store
        .other_histories(&store.routine_catalog().await?, &*backups.current_region().await?)
        .await?;
    let other = histories
        .iter()
        .find(|history| history.relation == Relation::Other);
    backups.findings.set(
        Cause::OtherHistory,
        other.map(|other| {
            format!(
                "{} also has {other}, from another installation or a copy of this region",
                store.location()
            )
        }),
    );
    Ok(Some(coverage.files.len()))
}

/// Reads the first byte of each file, and returns the first error that concerns only that file.
async fn find_unreadable(backups: &Backups, coverage: &Coverage) -> Result<Option<String>, StoreError> {
    let store = &backups.store;
    // A longer chain is about to be replaced.
    let count = coverage.files.len().min(2 * CHAIN_SEGMENTS_MAX);
    let read = |index: usize| store.read_start(&coverage.files[index].name, 1);
    let mut reads = stream::iter(0..count).map(read).buffered(READS_MAX);
    while let Some(result) = reads.next().await {
        if let Err(StoreError::Damaged(reason)) = result {
            return Ok(Some(reason));
        }
        result?;
    }
    Ok(None)
}

/// A single node has no other to confirm that its folder is shared. A development node may not need that.
async fn check_data_disk(backups: &Backups, coverage: &Coverage) -> Result<(), StoreError> {
    let config = &backups.config;
    let is_at_risk = (coverage.region.backup_required || config.mode != Mode::Development)
        && backups.creator.raft.member_ids().len() == 1
        && backups
            .store
            .store
            .shares_file_system_with(&config.data_dir)
            .await?;
    let problem = is_at_risk.then(|| {
        format!(
            "{} is on the same disk as the data of the only node",
            backups.store.location()
        )
    });
    backups.findings.set(Cause::OnDataDisk, problem);
    Ok(())
}
