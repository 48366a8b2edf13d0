//! Creates backups on demand and on a schedule, verifies them, and restores a region from a backup or from a
//! surviving node's disk. The `kms-backup` crate defines the file format.

mod contents;
mod create;
pub mod restore;
mod schedule;
mod store;
mod survivor;

pub use contents::{ContentsError, seals_in, verify};
pub use create::BackupCreator;
pub use restore::{Restored, Source, restore};
pub use schedule::Backups;
pub use store::{BackupStore, StoreError, StoredBackup};
