//! The highest feature level that this binary supports. A region can use a level once all its nodes support
//! it.

use std::path::Path;

/// Returns the highest supported level. With the `faults` feature, a file `fault-feature-level` in the data
/// folder overrides it, so that tests can imitate another version.
pub fn known(data_dir: &Path) -> u32 {
    #[cfg(feature = "faults")]
    if let Ok(text) = std::fs::read_to_string(data_dir.join("fault-feature-level"))
        && let Ok(level) = text.trim().parse()
    {
        return level;
    }
    let _ = data_dir;
    kms_raft::FEATURE_LEVEL
}
