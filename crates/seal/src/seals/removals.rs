//! Keeps a restore from undoing the removal of a seal.
//!
//! A node keeps each [`SealChange`] until the backup store has it. A restore omits the removed seals, unless
//! no other seal opens. A seal that is present although it was removed, or may have been, is marked as
//! **reinstated** until an operator removes it or keeps it.

use super::{FOLDER, Seals, now_ms};
use crate::change::is_removed;
use crate::{Action, Provider, Result, Seal, SealChange, SealError, SealName, files};
use kms_crypto::wrap::RootKey;
use kms_text::atomic_file::folder_of;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const WHAT: &str = "record of a seal";

const NO_OTHER_SEAL: &str = "it had been removed, but no other seal opened during the restore";
const FILE_IS_BACK: &str = "it had been removed, but the restored node has its file again";
const UNKNOWN: &str = "it may have been removed, because the record of removals could not be read";

impl Seals {
    /// Records a change durably. Record a removal before making it, so that a crash cannot lose the record.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub fn record_change(&self, action: Action, seal: &Seal) -> Result<()> {
        let change = SealChange::new(action, seal, now_ms());
        write(&self.changes_folder().join(change.to_string()), "")
    }

    /// Lists the changes that the backup store lacks. It omits the removals that have not taken effect.
    ///
    /// # Errors
    /// If the records or the seals cannot be read.
    pub fn pending_changes(&self) -> Result<Vec<SealChange>> {
        let folder = self.changes_folder();
        let entries = match folder
            .read_dir()
            .and_then(Iterator::collect::<io::Result<Vec<_>>>)
        {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(SealError::io(WHAT, &folder))?,
        };
        if entries.is_empty() {
            return Ok(Vec::new());
        }

        let seals = self.list()?;
        let has_effect = |change: &SealChange| {
            change.action == Action::Added || !seals.iter().any(|seal| change.is_of(seal))
        };
        // Any other name is that of an unfinished write.
        let changes = entries
            .iter()
            .filter_map(|entry| entry.file_name().to_str()?.parse::<SealChange>().ok());
        Ok(changes.filter(has_effect).collect())
    }

    /// Deletes the record of a change that the backup store now has.
    ///
    /// # Errors
    /// If the record cannot be deleted.
    pub fn forget_change(&self, change: &SealChange) -> Result<()> {
        delete(&self.changes_folder().join(change.to_string()))
    }

    /// Stores the seals that came with a restored state, except those that `changes` has removed.
    /// `is_complete` is false if there may be further changes. Returns the seals that were omitted.
    ///
    /// # Errors
    /// If a seal belongs to another region, or a file cannot be written.
    pub async fn restore(
        &self,
        mut seals: Vec<Seal>,
        root: &RootKey,
        changes: &[SealChange],
        is_complete: bool,
    ) -> Result<Vec<Seal>> {
        seals.extend(self.file_seals().0);
        seals.retain(|seal| seal.root_key == root.id());
        let (removed, current): (Vec<Seal>, Vec<Seal>) =
            seals.into_iter().partition(|seal| is_removed(seal, changes));
        let needed = self.needed_among(&removed, &current).await;

        for seal in current
            .into_iter()
            .filter(|seal| seal.provider() != Provider::File)
        {
            if !is_complete {
                write(&self.mark_path(&seal.name), UNKNOWN)?;
            }
            self.store(seal, root)?;
        }

        let mut omitted = Vec::new();
        for seal in removed {
            if seal.provider() == Provider::File {
                // The operator has supplied the file. It may be the only copy, so it is not deleted.
                write(&self.mark_path(&seal.name), FILE_IS_BACK)?;
            } else if needed.contains(&seal) {
                write(&self.mark_path(&seal.name), NO_OTHER_SEAL)?;
                self.store(seal, root)?;
            } else {
                // An interrupted restore, or `kmsd seal import`, may have stored it.
                self.retain(|stored| !seal.replaces(stored))?;
                omitted.push(seal);
            }
        }
        Ok(omitted)
    }

    /// Returns the removed seals without which the node could not start.
    async fn needed_among(&self, removed: &[Seal], current: &[Seal]) -> Vec<Seal> {
        if removed.is_empty() {
            return Vec::new();
        }

        let replacement = self.first_that_opens(current).await;
        if replacement.is_some() {
            return Vec::new();
        }

        match self.first_that_opens(removed).await {
            Some(seal) => vec![seal.clone()],
            // The seal that yielded the root key has failed since, and it may be any of these.
            None => removed.to_vec(),
        }
    }

    /// Tries the seals from last to first, because the files come last and need no other machine. Shares and
    /// passphrases count only if they were presented on this node.
    async fn first_that_opens<'a>(&self, seals: &'a [Seal]) -> Option<&'a Seal> {
        for seal in seals.iter().rev() {
            let opens = if seal.provider().is_automatic() {
                self.open(seal, None).await.is_ok()
            } else {
                seal.tested_at_ms.is_some()
            };
            if opens {
                return Some(seal);
            }
        }
        None
    }

    /// Returns why the seal is marked as reinstated, if it is. An unreadable mark still counts.
    pub fn reinstatement(&self, name: &SealName) -> Option<&'static str> {
        let text = match fs::read_to_string(self.mark_path(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            text => text.unwrap_or_default(),
        };
        let reason = [NO_OTHER_SEAL, FILE_IS_BACK]
            .into_iter()
            .find(|reason| *reason == text);
        Some(reason.unwrap_or(UNKNOWN))
    }

    /// Deletes the seal's mark, if it has one.
    ///
    /// # Errors
    /// If the mark cannot be deleted.
    pub fn clear_reinstatement(&self, name: &SealName) -> Result<()> {
        delete(&self.mark_path(name))
    }

    fn changes_folder(&self) -> PathBuf {
        self.0.place.data_dir.join(FOLDER).join("changes")
    }

    fn mark_path(&self, name: &SealName) -> PathBuf {
        self.0
            .place
            .data_dir
            .join(FOLDER)
            .join(format!("{name}.reinstated"))
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    files::create_folder(folder_of(path))
        .and_then(|()| files::replace(path, text.as_bytes()))
        .map_err(SealError::io(WHAT, path))
}

fn delete(path: &Path) -> Result<()> {
    match files::erase(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        deleted => deleted.map_err(SealError::io(WHAT, path)),
    }
}
