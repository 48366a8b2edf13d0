//! Generates a region's root key by running `kmsd seal init`, so that this crate needs no key format.

use anyhow::Context;
use std::path::Path;
use std::process::Command;

/// Runs `kmsd` to write a new root key to `path`. Production nodes refuse a development key.
///
/// # Errors
/// If `kmsd` cannot be run or fails.
pub fn generate_root_key(kmsd: &Path, path: &Path, for_development: bool) -> anyhow::Result<()> {
    let mut command = Command::new(kmsd);
    command.args(["seal", "init", "--out"]).arg(path);
    if for_development {
        command.arg("--development");
    }
    let output = command.output();
    let output = output.with_context(|| format!("cannot run {} to generate a root key", kmsd.display()))?;
    let error = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "cannot generate the root key: {error}");
    Ok(())
}
