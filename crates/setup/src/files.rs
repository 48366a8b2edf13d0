//! Files that must appear whole or not at all, and secrets that only their owner may read.

use anyhow::Context;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Writes a file of mode 0600 through a temporary one in the same folder.
///
/// # Errors
/// What the file system says, with the path.
pub fn write_private(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    write_with_mode(path, bytes, 0o600)
}

/// Writes a file of mode 0644 through a temporary one in the same folder.
///
/// # Errors
/// What the file system says, with the path.
pub fn write_public(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    write_with_mode(path, bytes, 0o644)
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
    // Before the name is there: a loss of power leaves no empty file under it.
    file.write_all(bytes)
        .and_then(|()| file.sync_all())
        .with_context(|| format!("cannot write {}", temporary.display()))?;
    std::fs::rename(&temporary, path).with_context(|| format!("cannot write {}", path.display()))
}

/// Makes a folder (and those above it) that only its owner may enter.
///
/// # Errors
/// What the file system says, with the path.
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
