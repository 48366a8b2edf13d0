//! The object `CLUSTER-REGION-log/owner`, which identifies a store and the incarnation that writes to it.
//!
//! It guards against mistakes, not attacks, so it is not signed. A restore works without it.

use super::{BackupStore, StoreError};
use kms_domain::vocabulary::Incarnation;
use kms_object_store::ErrorKind;

/// The most bytes of a marker that are read.
const BYTES_MAX: u64 = 256;

/// The contents of the marker: one line with the id, the owner, and `firm` or `tentative`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Marker {
    pub(crate) id: [u8; 16],
    pub(crate) owner: Incarnation,
    /// False if the owner merely assumed that the previous one was gone.
    pub(crate) is_firm: bool,
}

impl Marker {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(bytes).ok()?.split_whitespace();
        Some(Self {
            id: u128::from_str_radix(words.next()?, 16).ok()?.to_be_bytes(),
            owner: words.next()?.parse().ok()?,
            is_firm: words.next()? == "firm",
        })
    }
}

impl BackupStore {
    /// Reads the marker. A malformed one counts as missing.
    pub(crate) async fn marker(&self) -> Result<Option<Marker>, StoreError> {
        match self.store.get_range(&self.marker_name(), 0..BYTES_MAX).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            bytes => Ok(Marker::parse(&bytes?)),
        }
    }

    pub(crate) async fn put_marker(&self, marker: Marker) -> Result<(), StoreError> {
        let claim = if marker.is_firm { "firm" } else { "tentative" };
        let line = format!(
            "{:032x} {} {claim}\n",
            u128::from_be_bytes(marker.id),
            marker.owner
        );
        Ok(self.store.put(&self.marker_name(), line.into()).await?)
    }

    pub(crate) fn marker_name(&self) -> String {
        format!("{}/owner", self.log_folder())
    }
}
