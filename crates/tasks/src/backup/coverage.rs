//! Finds out how much of the log a restore from the backup store would recover. The store decides that, not
//! the replicated covered index, because its location or its contents may have changed.

use super::create::BackupCreator;
use super::store::{BackupStore, StoreError};
use kms_backup::{Entry, Head};
use kms_crypto::wrap::RootKeyId;
use kms_domain::model::command::RecordBackupProgress;
use kms_domain::vocabulary::Timestamp;
use kms_platform::errors::OperationError;
use kms_raft::{Node, View};
use kms_storage::{LogRecord, StorageError};
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for confirming that this node's log is current.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The end of the unbroken run of segments after the newest backup.
#[derive(Clone, Copy)]
pub(super) struct Coverage {
    pub(super) progress: RecordBackupProgress,
    root_key: Option<RootKeyId>,
}

impl Coverage {
    /// Whether a segment can extend the coverage to `view`. Otherwise only a full backup can: the entries have
    /// been purged, or a restore needs the seals of a new root key.
    pub(super) fn can_extend(&self, raft: &Node, view: &View) -> bool {
        let purged = raft.disk().log().purged();
        purged.is_none_or(|purged| purged.index <= self.progress.covered_index)
            && view.state.root_key_id().map(RootKeyId) == self.root_key
    }
}

/// Returns the store's coverage. It is `None` if the store has no usable backup of this incarnation, or lacks
/// entries that were reported as covered.
pub(super) async fn find(
    store: &BackupStore,
    creator: &BackupCreator,
) -> Result<Option<Coverage>, StoreError> {
    let reported = creator.raft.view().state.covered_index();
    let head = match last_head(store, creator).await {
        Err(error @ StoreError::Damaged(..)) => {
            tracing::error!(%error, "the backup store has a damaged file, so a full backup is needed");
            None
        }
        head => head?,
    };
    Ok(head
        .filter(|head| head.log_index >= reported)
        .map(|head| Coverage {
            progress: RecordBackupProgress {
                covered_index: head.log_index,
                covered_at: Timestamp(head.made_at_ms),
            },
            root_key: head.root_key_id(),
        }))
}

/// Returns the header of the last file that a restore would read.
async fn last_head(store: &BackupStore, creator: &BackupCreator) -> Result<Option<Head>, StoreError> {
    let region = creator.raft.view().state.region().cloned();
    let (Some(region), Some(mut time)) = (region, store.newest_time(jiff::Timestamp::MAX).await?) else {
        return Ok(None);
    };
    if time > creator.now() {
        // A restore would prefer that backup to every one that this region can write until then.
        if store
            .head(time)
            .await
            .is_ok_and(|head| head.incarnation != region.incarnation.0)
        {
            let text = format!(
                "the backup of {time} is dated in the future, and is from another copy of this region"
            );
            return Err(StoreError::Conflict(text));
        }
        match store.newest_time(creator.now()).await? {
            Some(earlier) => time = earlier,
            None => return Ok(None),
        }
    }
    let backup = store.head(time).await?;
    if backup.incarnation != region.incarnation.0 {
        // A restored or recreated region supersedes its predecessor, whose nodes must not take the store back.
        return match region.covered_at.is_none() || region.restored_at > Some(Timestamp(backup.made_at_ms)) {
            true => Ok(None),
            false => Err(StoreError::Conflict(format!(
                "the newest backup, of {time}, is from a restored or recreated copy of this region"
            ))),
        };
    }
    let chain = store.chain_after(region.incarnation, backup.log_index).await?;
    let head = match chain.end {
        Some(segment) => store.segment_head(segment).await?,
        None => backup,
    };
    let stored = chain.newest.map_or(head.log_index, |segment| segment.last);
    let view = creator
        .raft
        .read(Instant::now() + READ_TIMEOUT)
        .await
        .map_err(OperationError::from)?;
    let own_digest = digest_at(&creator.raft, head.log_index).await?;
    let differs = match head.segment.as_ref().zip(own_digest) {
        Some((segment, own)) => segment.last_digest != own,
        None => {
            store
                .has_rollback_marker(region.incarnation, head.log_index)
                .await?
        }
    };
    if view.applied_index() < Some(stored) || differs {
        store.mark_rollback(region.incarnation, head.log_index).await?;
        return Err(StoreError::Conflict(format!(
            "the store has log entries up to index {stored} that this region lacks, so its disks were rolled back"
        )));
    }
    Ok(Some(head))
}

/// Returns the digest of an entry, or `None` if the log does not hold it.
pub(super) async fn digest_at(raft: &Node, index: u64) -> Result<Option<Vec<u8>>, StorageError> {
    let records = raft.disk().log().read(index..index.saturating_add(1), 1).await?;
    Ok(records.first().map(|record| entry_of(record).digest()))
}

pub(super) fn entry_of(record: &LogRecord) -> Entry<'_> {
    Entry {
        term: record.term,
        index: record.index,
        payload: &record.payload,
    }
}
