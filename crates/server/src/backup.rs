//! Backups of the region: making them, for an operator or into a folder from time to time; looking into one; and beginning the region
//! anew from one, or from what is left of it. What the file consists of is `kms-backup`'s.

mod contents;
mod folder;
mod making;
mod restoring;
mod surviving;

pub use contents::{Contents, ContentsError, read};
pub(crate) use folder::keep_for_ever;
pub(crate) use making::BackupCreator;
pub use restoring::{Restored, Source, restore};
