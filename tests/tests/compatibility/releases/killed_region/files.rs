//! Stores a node's data folder with each file compressed, because the logs, images and journals are mostly
//! preallocated space.

use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use kms_harness::files::write_private;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// The files that hold no data, and that a node creates again.
const OMITTED: [&str; 2] = ["lock", "reserve"];

/// Copies the folder `from` to `to`, where each file is named `NAME.gz`.
pub(super) fn compress(from: &Path, to: &Path) -> anyhow::Result<()> {
    for entry in from.read_dir()? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));

        if path.is_dir() {
            compress(&path, &copy)?;
        } else if !OMITTED.iter().any(|name| path.ends_with(name)) {
            fs::create_dir_all(to)?;
            let mut compressed = GzEncoder::new(File::open(path)?, Compression::best());
            io::copy(
                &mut compressed,
                &mut File::create(copy.with_added_extension("gz"))?,
            )?;
        }
    }
    Ok(())
}

/// Replaces the files that [`compress`] wrote with their contents.
pub(super) fn decompress(folder: &Path) -> anyhow::Result<()> {
    // The entries are listed first, because the loop adds files.
    let entries: Vec<_> = folder.read_dir()?.collect();
    for entry in entries {
        let path = entry?.path();

        if path.is_dir() {
            decompress(&path)?;
        } else {
            let mut contents = Vec::new();
            GzDecoder::new(File::open(&path)?).read_to_end(&mut contents)?;
            write_private(&path.with_extension(""), &contents)?;
            fs::remove_file(path)?;
        }
    }
    Ok(())
}
