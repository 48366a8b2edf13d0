//! The version and the commit that the programs report.
//!
//! The commit changes more often than any source file, so only the crates of the programs may depend on this
//! one.

/// The version number, such as `0.4.0`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The first 12 digits of the commit's id, or `unknown` for a build outside Git. Changes that were not
/// committed do not affect it.
pub const COMMIT: &str = env!("KMS_VERSION_COMMIT");

/// The text that `--version` prints after the program's name.
pub const DESCRIPTION: &str = concat!(
    env!("CARGO_PKG_VERSION"),
    " (commit ",
    env!("KMS_VERSION_COMMIT"),
    ")"
);
