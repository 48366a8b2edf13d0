//! Checks the files that a configuration names. Start-up stops at the first problem, whereas this check
//! reports all of them.

use super::{Config, HttpListener};
use crate::seal::{self, StorageRoot};
use crate::tls::{self, TlsFiles};
use kms_crypto::wrap::RootKey;
use kms_storage::{DataFolder, FolderOwner, LogOptions, StorageError};

/// The result of checking the configured files.
#[derive(Debug, Default)]
pub struct Findings {
    /// Problems that prevent the node from starting, or others from connecting to it.
    pub problems: Vec<String>,
    /// Conditions that do not stop the node, but that the operator may not intend.
    pub warnings: Vec<String>,
    /// Whether a running node has locked the data folder, so that the root key could not be tested against
    /// it.
    pub is_running: bool,
}

impl Config {
    /// Checks the certificates, the root key, and the backup and data folders. To test the root key, it opens
    /// the data folder as start-up does. The process's memory must already be protected.
    pub fn check_files(&self) -> Findings {
        let mut found = Findings::default();
        let http = self.http.as_ref().and_then(HttpListener::tls_files);
        let listeners: [(_, Option<TlsFiles>); 5] = [
            ("client", Some((&self.client).into())),
            ("http", http),
            ("admin", Some((&self.admin).into())),
            ("raft", Some(self.node_tls_files(&self.raft))),
            (
                "replication",
                Some(self.node_tls_files(&self.replication.listener())),
            ),
        ];
        for (listener, files) in listeners {
            if let Some(files) = files
                && let Err(error) = tls::check(&files, self.mode)
            {
                found.problems.push(format!("{listener}: {error}"));
            }
        }
        if let Some(ca) = self
            .web_identity
            .as_ref()
            .and_then(|providers| providers.ca.as_ref())
            && let Err(error) = tls::certificates(ca)
        {
            found.problems.push(format!("web_identity: {error}"));
        }
        if let Some(backup) = self.backup.as_ref().filter(|backup| !backup.folder.is_dir()) {
            let missing = format!("backup: the folder {} does not exist", backup.folder.display());
            match backup.create_folder {
                true => found
                    .warnings
                    .push(format!("{missing}, and the first backup will create it")),
                false => found
                    .problems
                    .push(format!("{missing}, and backup.create_folder is false")),
            }
        }
        match seal::load(self) {
            Err(error) => found.problems.push(error.to_string()),
            Ok(root_key) => match self.open_data(&root_key) {
                Ok(()) => {}
                Err(StorageError::Locked(_)) => found.is_running = true,
                Err(error) => {
                    let file = match error {
                        StorageError::RootKey(_) => self.seal.path(),
                        _ => &self.data_dir,
                    };
                    found.problems.push(format!("{}: {error}", file.display()));
                }
            },
        }
        found
    }

    /// Opens and closes the data folder, if it has been formatted.
    fn open_data(&self, root_key: &RootKey) -> Result<(), StorageError> {
        let identity = FolderOwner {
            cluster: self.cluster.clone(),
            region: self.region.to_string(),
            node_id: self.node_id,
        };
        let root_key = StorageRoot(root_key);
        match DataFolder::open(&self.data_dir, &identity, &root_key, LogOptions::default()) {
            Ok(_) | Err(StorageError::NotFormatted(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
