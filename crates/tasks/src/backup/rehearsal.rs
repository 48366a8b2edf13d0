//! The leader rehearses a restore: it replays the stored chain in memory, and decrypts every secret in the result.

use super::contents::read_beside;
use super::findings::{Cause, lock};
use super::schedule::retry_delay;
use super::{Backup, BackupCreator, BackupStore, Backups, ContentsError, StoreError, background, replay};
use kms_object_store::Patience;
use kms_service::audit::{Audit, Rehearsal, Rehearsed};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the node checks whether a rehearsal is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A brief outage of the store must not restart a long rehearsal.
const PATIENCE: Patience = Patience {
    limit: Duration::from_secs(30),
    report: |line| tracing::debug!(line, "rehearsing a restore"),
};

/// Rehearses when the node becomes the leader, after each full backup, and at the configured interval.
pub(super) async fn run(backups: &Backups, audit: &Audit) {
    let mut last: Option<(jiff::Timestamp, Instant)> = None;
    let mut failures = 0;
    loop {
        sleep(POLL_INTERVAL).await;
        if !backups.creator.is_writer() {
            last = None;
            continue;
        }
        let Some(base) = lock(&backups.memory).base.clone() else {
            continue;
        };
        if last.is_some_and(|(time, due)| time == base.file.time && Instant::now() < due) {
            continue;
        }

        let began = Instant::now();
        let result = rehearse_in_background(backups, base.clone()).await;
        failures = if result.is_ok() { 0 } else { failures + 1 };
        let pause = if result.is_ok() {
            Duration::MAX
        } else {
            retry_delay(failures)
        };
        // However large the region is, repeated rehearsals take at most half of the time.
        let pause = pause.min(backups.rehearsal_interval).max(began.elapsed());
        last = Some((base.file.time, Instant::now() + pause));

        let rehearsal = Rehearsal {
            backup: base.file.location.to_string(),
            backup_time: base.file.time,
            duration: began.elapsed(),
            outcome: result.as_ref().copied().map_err(ToString::to_string),
        };
        record(backups, base, result);
        audit.record_rehearsal(&rehearsal).await;
    }
}

fn record(backups: &Backups, base: Backup, result: Result<Rehearsed, StoreError>) {
    let mut failure = None;
    match result {
        Ok(_) => {
            tracing::info!(backup = %base.file.location, "a rehearsal has proved that the region can be restored");
            lock(&backups.memory).proof = Some((base, Instant::now()));
            backups.must_prune.store(true, Ordering::Relaxed);
        }
        Err(StoreError::Damaged(reason)) => backups.report_damage(&base, reason),
        Err(error) => failure = Some(error.to_string()),
    }
    backups.findings.set(Cause::RehearsalFailed, failure);
}

async fn rehearse_in_background(backups: &Backups, base: Backup) -> Result<Rehearsed, StoreError> {
    #[cfg(feature = "faults")]
    if kms_platform::faults::skips_rehearsals() {
        return Ok(Rehearsed {
            log_index: 0,
            keys: 0,
        });
    }
    let store = BackupStore::open(&backups.config)?.with_patience(PATIENCE);
    let creator = backups.creator.clone();
    let result = background::run(async move || rehearse(&store, &creator, &base).await).await?;
    result.map_err(|error| match error {
        ContentsError::Store(error) => error,
        ContentsError::Bucket(error) => StoreError::unreadable(error),
        ContentsError::Damaged(location, damage) => StoreError::damaged(&location, &damage),
        ContentsError::BrokenLog(_, reason) | ContentsError::Inconsistent(reason) => {
            StoreError::Damaged(reason)
        }
        // Another backup of the same state would fail in the same way.
        error => StoreError::Other(error.to_string()),
    })
}

async fn rehearse(
    store: &BackupStore,
    creator: &BackupCreator,
    base: &Backup,
) -> Result<Rehearsed, ContentsError> {
    let view = creator.raft.view();
    store
        .await_segments(
            base.incarnation(),
            base.head.log_index,
            view.state.covered_index(),
        )
        .await?;

    // This store was just opened, so it has no cached headers and reads them all.
    store.catalog().await?.newest(creator.now())?;
    let mut contents = read_beside(store, base, &creator.keyring, &view.state).await?;
    let replayed = replay(store, &mut contents, None).await?;

    let signer = |state: &kms_domain::State| state.region().map(|region| region.signing_public);
    if signer(contents.state()) != signer(&view.state) || replayed.last_index < view.state.covered_index() {
        let location = &base.file.location;
        return Err(StoreError::Damaged(format!(
            "{location} and its segments do not lead to the covered index"
        ))
        .into());
    }
    contents.verify_secrets()?;
    match creator.seal_missing_from(&base.head) {
        Some(seal) => Err(ContentsError::Refused(format!(
            "{} does not carry the {seal}",
            base.file.location
        ))),
        None => Ok(Rehearsed {
            log_index: replayed.last_index,
            keys: contents.state().key_count(),
        }),
    }
}
