//! The record with which a restored region tells its old nodes that it has replaced them.
//!
//! It is the object `CLUSTER-REGION-log/INCARNATION.restored`: one line with the time of the restore, and the
//! incarnations whose histories the restore has settled. Like the marker, it is not signed.

use super::{BackupStore, StoreError};
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::{Incarnation, Timestamp};
use kms_object_store::ErrorKind;

/// The most bytes that are read, which is enough for all the histories that a region remembers.
const BYTES_MAX: u64 = 16 << 10;

impl BackupStore {
    /// Records which incarnations `region` has replaced, unless it was never restored or has recorded that before.
    pub(crate) async fn put_origin(&self, region: &Region) -> Result<(), StoreError> {
        let Some(restored_at) = region.restored_at else {
            return Ok(());
        };
        let mut words = vec![restored_at.0.to_string()];
        words.extend(
            region
                .settled_histories
                .iter()
                .map(|history| history.incarnation.to_string()),
        );

        let line = words.join(" ") + "\n";
        match self
            .store
            .create(&self.origin_name(region.incarnation), line.into())
            .await
        {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            created => Ok(created?),
        }
    }

    /// Returns when `copy` was restored, if it has recorded that it replaces `original`.
    pub(crate) async fn restored_from(
        &self,
        copy: Incarnation,
        original: Incarnation,
    ) -> Result<Option<Timestamp>, StoreError> {
        let bytes = match self.store.get_range(&self.origin_name(copy), 0..BYTES_MAX).await {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Cold) => return Ok(None),
            bytes => bytes?,
        };

        let mut words = str::from_utf8(&bytes).unwrap_or_default().split_whitespace();
        let restored_at = words.next().and_then(|word| word.parse().ok()).map(Timestamp);
        let is_listed = words.any(|word| word.parse().ok() == Some(original));
        Ok(restored_at.filter(|_| is_listed))
    }

    fn origin_name(&self, incarnation: Incarnation) -> String {
        format!("{}/{incarnation}.restored", self.log_folder())
    }
}
