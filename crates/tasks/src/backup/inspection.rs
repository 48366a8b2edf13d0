//! The leader's frequent and cheap check that every file of the chain is listed with its size. Each
//! inspection also reads a few files, in turn. Only the rehearsal reads them all.

use super::coverage::{Coverage, Examined, Sharing};
use super::findings::Cause;
use super::sharing::Wait;
use super::{Backups, Relation, StoreError};
use kms_object_store::ErrorKind;
use kms_platform::config::Mode;
use kms_platform::object_stores::{Purpose, StoreHealth};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The time from one inspection to the next grows by the store's listing interval for this many files of the
/// chain. A short chain is cheap to list often.
const FILES_PER_INTERVAL: u32 = 8;

/// The upper limit of that time, which leaves half a minute to report a missing file within two minutes.
const INTERVAL_MAX: Duration = Duration::from_secs(90);

/// How often a node checks whether it leads.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The most files that one inspection probes. Providers charge for each read.
const PROBES_MAX: usize = 2;

pub(super) async fn run(backups: &Backups, health: &StoreHealth) {
    let mut newest = backups.newest.subscribe();
    let mut probes = Probes::default();
    loop {
        if !backups.creator.is_writer() {
            health.succeeded(Purpose::BackupCheck);
            sleep(POLL_INTERVAL).await;
            continue;
        }

        let began = Instant::now();
        newest.mark_unchanged();
        let inspected = Box::pin(inspect(backups, &mut probes)).await;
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
                let per_file = backups.list_interval() / FILES_PER_INTERVAL;
                per_file
                    .saturating_mul(files.try_into().unwrap_or(u32::MAX))
                    .clamp(backups.list_interval(), INTERVAL_MAX)
            }
        };
        drop(timeout_at(began + interval, newest.changed()).await);
    }
}

/// Returns the number of files in the chain, or `None` if the archiver must not rely on what it knows.
async fn inspect(backups: &Backups, probes: &mut Probes) -> Result<Option<usize>, StoreError> {
    let Examined::Intact(coverage) = backups.examine_with(Sharing::LeftToCaller).await? else {
        backups.requested.notify_one();
        return Ok(None);
    };
    if coverage.is_too_long(backups.creator.now()) {
        backups.requested.notify_one();
    }
    if let Some(reason) = find_unreadable(backups, &coverage, probes).await? {
        backups.report_damage(&coverage.base, reason);
        return Ok(None);
    }
    if let Some(last) = coverage.files.last()
        && backups.creator.is_writer()
    {
        backups.check_sharing(&last.name, Wait::ForAll).await?;
    }
    backups.check_data_disk().await?;
    if !probes.has_checked_uploads {
        probes.has_checked_uploads = check_large_uploads(backups).await?;
    }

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

/// Chooses the files that each inspection reads.
#[derive(Default)]
struct Probes {
    next: usize,
    /// Whether this process has seen that the store accepts large uploads.
    has_checked_uploads: bool,
}

impl Probes {
    /// Returns the next positions in a chain of `files` files.
    fn advance(&mut self, files: usize) -> Vec<usize> {
        let positions: Vec<usize> = (self.next..files)
            .chain(0..files)
            .take(PROBES_MAX.min(files))
            .collect();
        self.next = positions.last().map_or(0, |last| last + 1);
        positions
    }
}

/// Reads the first byte of the next few files, and returns the first error that concerns only one file.
async fn find_unreadable(
    backups: &Backups,
    coverage: &Coverage,
    probes: &mut Probes,
) -> Result<Option<String>, StoreError> {
    for position in probes.advance(coverage.files.len()) {
        let result = backups.store.read_start(&coverage.files[position].name, 1).await;
        if let Err(StoreError::Damaged(reason)) = result {
            return Ok(Some(reason));
        }
        result?;
    }
    Ok(None)
}

/// Returns whether the store would accept a large backup. A refusal is only reported, because small ones still work.
async fn check_large_uploads(backups: &Backups) -> Result<bool, StoreError> {
    let name = backups.store.upload_check_name();
    let problem = match backups.store.store.check_large_uploads(&name).await {
        Ok(()) => None,
        Err(error) if error.kind() == ErrorKind::Unreachable => return Err(error.into()),
        Err(error) => Some(format!("the bucket refuses multipart uploads: {error}")),
    };

    let is_accepted = problem.is_none();
    backups.findings.set(Cause::NoLargeUploads, problem);
    Ok(is_accepted)
}

impl Backups {
    /// Checks whether the store is on the disk of the only node, which has no other to confirm that its folder is
    /// shared. A development node needs that only while backups are required.
    ///
    /// # Errors
    /// If the store's folder cannot be examined.
    pub async fn check_data_disk(&self) -> Result<(), StoreError> {
        let is_required = self.creator.raft.view().state.is_backup_required();
        let is_at_risk = (is_required || self.config.mode != Mode::Development)
            && self.creator.raft.member_ids().len() == 1
            && self
                .store
                .store
                .shares_file_system_with(&self.config.data_dir)
                .await?;

        let problem = is_at_risk.then(|| {
            format!(
                "{} is on the same disk as the data of the only node",
                self.store.location()
            )
        });
        self.findings.set(Cause::OnDataDisk, problem);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_visit_two_files_in_turn_while_the_chain_changes() {
        let mut probes = Probes::default();
        for (files, expected) in [
            (3, &[0, 1][..]),
            (3, &[2, 0]),
            (144, &[1, 2]),
            (1, &[0]),
            (0, &[]),
        ] {
            assert_eq!(probes.advance(files), expected);
        }
    }
}
