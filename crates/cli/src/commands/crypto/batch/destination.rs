//! The output of a batch command: standard output, or a new file that gets its name only when it is complete.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kms_text::atomic_file::AtomicFile;
use kms_text::escape_for_terminal;
use zeroize::Zeroizing;

use crate::failure::Failure;
use crate::output_file::{
    cannot_write, is_stream, open_stream, require_absent, standard_output, sync_stream,
};
use crate::payload;

/// The output for results. It has no buffer, so that each write is either complete or has failed.
pub(super) struct Destination {
    file: Arc<File>,
    /// The name for messages.
    name: PathBuf,
    /// The unfinished file and its final path, if this run has created it.
    created: Option<(AtomicFile, PathBuf)>,
}

impl Destination {
    /// Creates `FILE.partial` with mode 0600, or opens standard output or an existing pipe or device. Fails
    /// if a file would be replaced.
    pub(super) fn create(path: Option<&Path>) -> Result<Self, Failure> {
        let existing = |name: &Path, file: io::Result<File>| {
            Ok(Self {
                file: Arc::new(file.map_err(cannot_write(name))?),
                name: name.to_owned(),
                created: None,
            })
        };

        let Some(path) = path.filter(|path| !payload::is_standard(path)) else {
            return existing(Path::new("standard output"), standard_output());
        };
        // Opening a folder's name fails here, and not only when the finished file is renamed.
        let is_folder_name = path.as_os_str().as_encoded_bytes().ends_with(b"/");
        if is_folder_name || is_stream(path) {
            return existing(path, open_stream(path));
        }

        let name = path.with_added_extension("partial");
        require_absent(path)?;
        require_absent(&name)?;

        let mut partial = AtomicFile::with_extension(path, "partial").map_err(cannot_write(path))?;
        let file = partial.file().try_clone().map_err(cannot_write(path))?;
        partial.keep_unfinished(true);
        Ok(Self {
            file: Arc::new(file),
            name,
            created: Some((partial, path.to_owned())),
        })
    }

    pub(super) fn is_terminal(&self) -> bool {
        self.file.is_terminal()
    }

    /// Whether the destination is a regular file, on which a write never waits for a reader.
    pub(super) fn is_file(&self) -> bool {
        self.file.metadata().is_ok_and(|found| found.is_file())
    }

    /// Writes whole lines of JSON. A file is cut back to its last whole line if that fails.
    pub(super) async fn write(&self, lines: Zeroizing<Vec<u8>>) -> Result<(), Failure> {
        let file = Arc::clone(&self.file);
        let write = move || {
            let text = str::from_utf8(&lines).map_err(io::Error::other)?;
            let escaped = match escape_for_terminal(text) {
                Cow::Owned(escaped) => Some(Zeroizing::new(escaped)),
                Cow::Borrowed(_) => None,
            };
            let text = escaped.as_ref().map_or(text, |escaped| escaped.as_str());
            let length = file.metadata()?.len();
            (&*file).write_all(text.as_bytes()).inspect_err(|_| {
                // This fails for a pipe or a device, which has nothing to cut.
                let _ = file.set_len(length);
            })
        };
        // A slow reader of a pipe must not stall the calls in flight, which would then time out.
        let written = tokio::task::spawn_blocking(write).await;
        written
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(cannot_write(&self.name))
    }

    /// Syncs a created file and durably gives it its final name. Never replaces a file.
    pub(super) fn finish(self) -> Result<(), Failure> {
        let Some((partial, path)) = self.created else {
            return sync_stream(&self.file).map_err(cannot_write(&self.name));
        };
        let doing = format!("cannot save {} as {}", self.name.display(), path.display());
        partial.create().map_err(Failure::local(doing))
    }

    /// Ends a run that has stopped early, and returns the name of the output. An empty file is removed.
    pub(super) fn abandon(self) -> PathBuf {
        if let Some((mut partial, _)) = self.created {
            partial.keep_unfinished(!self.file.metadata().is_ok_and(|found| found.len() == 0));
        }
        self.name
    }
}
