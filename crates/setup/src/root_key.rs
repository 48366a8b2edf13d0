//! A region's root key, which `kmsd` itself makes.

use anyhow::Context;
use std::path::Path;
use std::process::Command;

/// Has `kmsd` make the file. One for development is refused in production.
///
/// # Errors
/// When the program cannot be run, or what it says.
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
