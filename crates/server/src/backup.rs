//! Backups of the region: making them, for an operator or into a folder from time to time; looking into one; and beginning the region
//! anew from one, or from what is left of it. What the file consists of is `kms-backup`'s.

mod contents;
mod create;
mod restore;
mod schedule;
mod survivor;

pub use contents::{Contents, ContentsError, read};
pub(crate) use create::BackupCreator;
pub use restore::{Restored, Source, restore};
pub(crate) use schedule::run_schedule;
