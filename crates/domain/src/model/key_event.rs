//! Automatic changes of keys, which no call in this region requested. They are written to the audit trail
//! and are not part of the state.

use crate::model::key::{KeyName, RotationKind};
use crate::vocabulary::{MaterialId, Timestamp};

/// An automatic change to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyEvent {
    /// The key that changed.
    pub key: KeyName,
    /// The time of the log entry.
    pub time: Timestamp,
    /// The kind of change.
    pub kind: KeyEventKind,
}

/// The kinds of [`KeyEvent`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyEventKind {
    /// A replica or a service's key was created.
    Created,
    /// New material became current.
    Rotated(MaterialId, Option<RotationKind>),
    /// Imported material expired and was deleted.
    MaterialExpired(MaterialId),
    /// A multi-Region key received a changed setting or a new primary from another region.
    Synchronized,
    /// The waiting period ended, and the key was destroyed.
    Deleted,
    /// An operator recovered the deleted key. The event is recorded even if that call was interrupted.
    Recovered,
    /// This region erased its copy of another region's protected key.
    CopyErased,
}
