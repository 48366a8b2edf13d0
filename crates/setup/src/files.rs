//! Reads text files, and writes files atomically and durably with a chosen mode.

use anyhow::Context;
use std::io::ErrorKind;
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
    kms_text::atomic_file::write(path, bytes, mode)
        .with_context(|| format!("cannot write {}", path.display()))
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
    kms_text::parse_toml(&read_text(path)?).with_context(|| format!("{} is invalid", path.display()))
}

pub(crate) fn remove_if_present(path: &Path) -> anyhow::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| format!("cannot remove {}", path.display())),
    }
}
