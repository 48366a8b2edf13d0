//! Creates backups on demand and on a schedule, archives the log between them, checks that those files
//! restore, and restores a region from them or from a surviving node's disk. The `kms-backup` crate defines the
//! file formats.

mod archiver;
mod background;
mod beyond;
mod contents;
mod coverage;
mod create;
mod deleted_keys;
mod doubts;
mod findings;
mod inspection;
mod later_changes;
mod losses;
mod manager;
mod outdated;
mod ownership;
mod progress;
mod rehearsal;
mod replay;
mod requests;
mod restore;
mod schedule;
mod seal_changes;
mod sharing;
mod store;
mod survivor;

pub use beyond::Beyond;
pub use contents::{
    Contents, ContentsError, SealSource, is_standalone, read_backup, seals_in, verify_secrets,
};
pub use create::BackupCreator;
pub use deleted_keys::{DeletedKey, EarlierSeal};
pub use doubts::Doubt;
pub use losses::{Comparison, Loss, compare_with_store};
pub use manager::Backups;
pub use ownership::Adoption;
pub use replay::{Replayed, Until, replay};
pub use requests::RequestedBackup;
pub use restore::{Destination, Restored, restore};
pub use sharing::SharingService;
pub use store::{Backup, BackupStore, Catalog, History, Relation, StoreError, StoredBackup};
pub use survivor::{read_own_disk, read_survivor};
