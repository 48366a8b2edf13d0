//! Creates backups on demand and on a schedule, archives the log between them, and restores a region from
//! those files or from a surviving node's disk. The `kms-backup` crate defines the file formats.

mod archiver;
mod contents;
mod coverage;
mod create;
mod replay;
mod restore;
mod schedule;
mod store;
mod survivor;

pub use contents::{Contents, ContentsError, read_backup, seals_in};
pub use create::BackupCreator;
pub use replay::{Replayed, Until, newer_changes, replay};
pub use restore::{Restored, restore};
pub use schedule::Backups;
pub use store::{BackupStore, StoreError, StoredBackup};
pub use survivor::read_survivor;
