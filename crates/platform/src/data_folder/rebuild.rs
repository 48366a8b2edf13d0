//! Records in the data folder that a node was rebuilt, so that an interrupted recovery can be finished.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

/// How a node has got new data under its old id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rebuild {
    /// It was emptied, so that it could be added again.
    Emptied,
    /// The region was restored on it.
    Restored,
}

impl Rebuild {
    const ALL: [Self; 2] = [Self::Restored, Self::Emptied];

    /// The empty file that records it.
    const fn file(self) -> &'static str {
        match self {
            Self::Emptied => "was-emptied",
            Self::Restored => "was-restored",
        }
    }
}

/// Records how the node was rebuilt. The caller must sync the folder.
///
/// # Errors
/// If the file cannot be created.
pub fn record(data_dir: &Path, rebuild: Rebuild) -> io::Result<()> {
    File::create(data_dir.join(rebuild.file())).map(drop)
}

/// Returns what was recorded.
pub fn read(data_dir: &Path) -> Option<Rebuild> {
    Rebuild::ALL
        .into_iter()
        .find(|rebuild| data_dir.join(rebuild.file()).exists())
}

/// Deletes the record, if there is one.
///
/// # Errors
/// If a file cannot be deleted.
pub fn forget(data_dir: &Path) -> io::Result<()> {
    for rebuild in Rebuild::ALL {
        match fs::remove_file(data_dir.join(rebuild.file())) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
