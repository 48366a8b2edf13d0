//! Sends applied changes to the image, the rebuildable on-disk copy of the state. Applying never waits for
//! it.

use bytes::Bytes;
use kms_domain::{Row, State};
use kms_storage::{ImageBatch, ImageChanges, ImageMeta, ImageRows, ImageStore, StateHash};

use super::snapshot::{encode_meta, encoded_row};
use crate::log_store::mark_of;
use crate::type_config::{LogId, StoredMembership};

/// Updates this node's image after each entry.
pub(crate) struct ImageFeed {
    image: ImageStore,
    membership: Bytes,
}

impl ImageFeed {
    pub(crate) fn new(image: ImageStore, membership: &StoredMembership) -> Self {
        Self {
            image,
            membership: encode_meta(membership),
        }
    }

    /// Records a new membership, which is stored with every later batch.
    pub(super) fn membership_changed(&mut self, membership: &StoredMembership) {
        self.membership = encode_meta(membership);
    }

    /// Queues the changes up to the entry `applied`, or the whole state if the image needs a rebuild.
    pub(super) fn applied(&self, applied: LogId, state: &State, hash: StateHash, changes: ImageChanges) {
        if self.image.needs_rebuild() {
            self.image.rebuild(all_rows(state), self.meta(applied, hash));
        } else {
            self.image.persist(ImageBatch {
                changes,
                meta: self.meta(applied, hash),
            });
        }
    }

    /// Rebuilds the image after a snapshot has replaced the state.
    pub(super) fn replaced(&self, applied: Option<LogId>, state: &State, hash: StateHash) {
        self.image.mark_for_rebuild("a snapshot was installed");
        if let Some(applied) = applied {
            self.image.rebuild(all_rows(state), self.meta(applied, hash));
        }
    }

    fn meta(&self, applied: LogId, hash: StateHash) -> ImageMeta {
        ImageMeta {
            applied: mark_of(&applied),
            membership: self.membership.clone(),
            state_hash: hash,
        }
    }
}

/// Returns the encoded rows of a copy of the state. They are collected and encoded lazily, on the image's
/// thread.
fn all_rows(state: &State) -> ImageRows {
    let state = state.clone();
    let rows = std::iter::once_with(move || state.rows().collect::<Vec<Row>>()).flatten();
    Box::new(rows.map(|row| {
        let (key, value) = encoded_row(&row);
        (Bytes::from(key), Bytes::from(value))
    }))
}
