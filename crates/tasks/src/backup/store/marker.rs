//! The marker, which identifies a store and the incarnation that writes to it.
//!
//! The marker is the object `CLUSTER-REGION-log/owner`. A store that refuses to replace that object gets
//! `owner-1`, `owner-2` and so on, and the highest number counts. Release 0.5.0 reads and writes only `owner`,
//! so no other store gets numbered markers. The refusal may end, so a numbered marker also records what
//! `owner` contained, and `owner` counts again once it differs from that record.
//!
//! It guards against mistakes, not attacks, so it is not signed. A restore works without it.

use super::{BackupStore, LISTED_MAX, StoreError};
use crate::backup::findings::lock;
use bytes::Bytes;
use kms_domain::vocabulary::Incarnation;
use kms_object_store::ErrorKind;

/// The most bytes of a marker that are read.
const BYTES_MAX: u64 = 256;

/// The most successors of a marker that are read, so that a faulty server cannot make the search endless.
const SUCCESSORS_MAX: usize = 1_000;

/// The contents of the marker: one line with the id, the owner, and `firm` or `tentative`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) id: [u8; 16],
    pub(crate) owner: Incarnation,
    /// False if the owner merely assumed that the previous one was gone.
    pub(crate) is_firm: bool,
}

impl Marker {
    fn parse(line: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(line).ok()?.split_whitespace();
        Some(Self {
            id: u128::from_str_radix(words.next()?, 16).ok()?.to_be_bytes(),
            owner: words.next()?.parse().ok()?,
            is_firm: words.next()? == "firm",
        })
    }

    fn line(&self) -> Bytes {
        let claim = if self.is_firm { "firm" } else { "tentative" };
        format!("{:032x} {} {claim}\n", u128::from_be_bytes(self.id), self.owner).into()
    }
}

/// What the store has under the name of a marker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    Missing,
    Cold,
    Malformed,
    Valid {
        marker: Marker,
        /// The contents of `owner` when this numbered marker was written, if they were readable.
        unnumbered: Option<Marker>,
    },
}

impl Stored {
    fn parse(bytes: &[u8]) -> Self {
        let mut lines = bytes.split(|byte| *byte == b'\n');
        let marker = lines.next().and_then(Marker::parse);
        let unnumbered = lines.next().and_then(Marker::parse);
        marker.map_or(Self::Malformed, |marker| Self::Valid { marker, unnumbered })
    }

    const fn marker(self) -> Option<Marker> {
        match self {
            Self::Valid { marker, .. } => Some(marker),
            _ => None,
        }
    }
}

impl BackupStore {
    /// Reads the marker. One that is malformed or in cold storage counts as missing.
    pub(crate) async fn marker(&self) -> Result<Option<Marker>, StoreError> {
        let (_, stored) = self.find_marker().await?;
        let Stored::Valid {
            marker,
            unnumbered: Some(recorded),
        } = stored
        else {
            return Ok(stored.marker());
        };

        match Box::pin(self.read_marker(0)).await?.marker() {
            Some(rewritten) if rewritten != recorded => Ok(Some(rewritten)),
            _ => Ok(Some(marker)),
        }
    }

    pub(crate) async fn is_marker_cold(&self) -> Result<bool, StoreError> {
        let (_, stored) = self.find_marker().await?;
        Ok(stored == Stored::Cold)
    }

    /// Writes the marker, and returns the name of its object.
    pub(crate) async fn put_marker(&self, marker: Marker) -> Result<String, StoreError> {
        let (newest, stored) = self.find_marker().await?;

        let name = self.marker_name(0);
        match self.store.put(&name, marker.line()).await {
            Ok(()) if newest == 0 => return Ok(name),
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::Unreachable => return Err(error.into()),
            Err(error) => tracing::info!(%error, "cannot replace the store's marker; adding a new one"),
        }

        // If the write took effect despite its error, or changed nothing, no numbered marker is needed.
        let unnumbered = Box::pin(self.read_marker(0)).await?.marker();
        if newest == 0 && unnumbered == Some(marker) {
            return Ok(name);
        }

        // A repeated adoption adds no further object.
        let wanted = Stored::Valid { marker, unnumbered };
        let name = if stored == Stored::Missing || stored == wanted {
            self.marker_name(newest)
        } else {
            self.marker_name(newest.saturating_add(1))
        };
        let lines: Vec<u8> = [marker]
            .iter()
            .chain(&unnumbered)
            .flat_map(Marker::line)
            .collect();
        self.store.create(&name, lines.into()).await?;
        Ok(name)
    }

    /// Returns the number and the contents of the newest marker.
    async fn find_marker(&self) -> Result<(u64, Stored), StoreError> {
        let known = *lock(&self.marker_number);
        if let Some(known) = known {
            let (number, stored) = Box::pin(self.follow_markers(known)).await?;
            if stored != Stored::Missing {
                return Ok((number, stored));
            }
        }

        // A lifecycle rule may have deleted the first markers.
        let entries = self
            .store
            .list(&self.log_folder(), Some("owner"), LISTED_MAX)
            .await?;
        let highest = entries
            .iter()
            .filter_map(|entry| entry.name.strip_prefix("owner-")?.parse::<u64>().ok())
            .max();
        Box::pin(self.follow_markers(highest.unwrap_or(0))).await
    }

    /// Reads the markers from `number` to the last. Unlike a listing, a read shows a new object at once.
    async fn follow_markers(&self, mut number: u64) -> Result<(u64, Stored), StoreError> {
        for _ in 0..SUCCESSORS_MAX {
            let next = number.saturating_add(1);
            let (stored, successor) = tokio::try_join!(self.read_marker(number), self.read_marker(next))?;
            if successor == Stored::Missing {
                *lock(&self.marker_number) = Some(number);
                return Ok((number, stored));
            }
            number = next;
        }

        Err(StoreError::Other(format!(
            "cannot find the newest marker in {}, because more than {SUCCESSORS_MAX} follow each other",
            self.location()
        )))
    }

    async fn read_marker(&self, number: u64) -> Result<Stored, StoreError> {
        match self
            .store
            .get_range(&self.marker_name(number), 0..BYTES_MAX)
            .await
        {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Stored::Missing),
            Err(error) if error.kind() == ErrorKind::Cold => Ok(Stored::Cold),
            bytes => Ok(Stored::parse(&bytes?)),
        }
    }

    fn marker_name(&self, number: u64) -> String {
        match number {
            0 => format!("{}/owner", self.log_folder()),
            _ => format!("{}/owner-{number}", self.log_folder()),
        }
    }
}
