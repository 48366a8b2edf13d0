//! Reads text files, and writes files atomically with a chosen mode.

use anyhow::Context;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Atomically writes a file with mode 0600.
///
/// # Errors
/// If the file cannot be written. The error includes the path.
pub fn write_private(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    write_with_mode(path, bytes, 0o600)
}

/// Atomically writes a file with mode 0644.
///
/// # Errors
/// If the file cannot be written. The error includes the path.
pub fn write_public(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    write_with_mode(path, bytes, 0o644)
}

/// Atomically writes a script, with mode 0755.
pub(crate) fn write_executable(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    write_with_mode(path, bytes, 0o755)
}

fn write_with_mode(path: &Path, bytes: &[u8], mode: u32) -> anyhow::Result<()> {
    let temporary = path.with_extension(format!("tmp-{}", std::process::id()));
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(&temporary)
        .with_context(|| format!("cannot write {}", temporary.display()))?;
    // Sync before the rename, so that a power failure cannot leave an empty file under the final name.
    file.write_all(bytes)
        .and_then(|()| file.sync_all())
        .with_context(|| format!("cannot write {}", temporary.display()))?;
    std::fs::rename(&temporary, path).with_context(|| format!("cannot write {}", path.display()))
}

/// Creates a folder and any missing parents, with mode 0700.
///
/// # Errors
/// If a folder cannot be created. The error includes the path.
pub fn private_folder(path: &Path) -> anyhow::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .with_context(|| format!("cannot create {}", path.display()))
}

/// Like [`write_private`], and also syncs the folder, so that the file survives a power failure.
///
/// # Errors
/// If the file cannot be written. The error includes the path.
pub fn write_durable(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    write_private(path, bytes)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    std::fs::File::open(folder.unwrap_or(Path::new(".")))
        .and_then(|folder| folder.sync_all())
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Reads a text file in UTF-8 or UTF-16, without its byte-order mark.
///
/// # Errors
/// If the file cannot be read. The error includes the path.
pub fn read_text(path: &Path) -> anyhow::Result<String> {
    kms_text::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Reads and parses a TOML file.
///
/// # Errors
/// If the file is unreadable or does not match `T`. The error includes the path.
pub fn read_toml<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    toml::from_str(&read_text(path)?).with_context(|| format!("{} is invalid", path.display()))
}

pub(crate) fn remove_if_present(path: &Path) -> anyhow::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| format!("cannot remove {}", path.display())),
    }
}
