//! Finds and reads the repository's files. All paths are relative to its root.

use anyhow::Context;
use std::path::{Path, PathBuf};

/// Folders that hold build output, installed tools or local state.
const IGNORED: [&str; 6] = [
    ".git",
    ".state",
    ".terraform",
    "node_modules",
    "target",
    "__pycache__",
];

pub(super) fn absolute(path: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

pub(super) fn read(path: impl AsRef<Path>) -> anyhow::Result<String> {
    let path = path.as_ref();
    std::fs::read_to_string(absolute(path)).with_context(|| format!("cannot read {}", path.display()))
}

/// Lists the regular files below `folder`, which is empty for the root.
pub(super) fn list(folder: impl AsRef<Path>) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(absolute(&folder))? {
        let entry = entry?;
        let (path, kind) = (folder.as_ref().join(entry.file_name()), entry.file_type()?);
        if kind.is_file() {
            files.push(path);
        } else if kind.is_dir() && !IGNORED.iter().any(|name| path.ends_with(name)) {
            files.extend(list(path)?);
        }
    }
    Ok(files)
}

pub(super) fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

/// Concatenates the Rust sources below `folder`.
pub(super) fn rust_sources(folder: &str) -> anyhow::Result<String> {
    let files = list(folder)?;
    files
        .iter()
        .filter(|path| has_extension(path, "rs"))
        .map(read)
        .collect()
}
