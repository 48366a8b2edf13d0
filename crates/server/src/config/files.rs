//! Whether a node could start with the files that its configuration names. A start stops at the first problem, and this finds
//! them all.

use super::{Config, HttpListener};
use crate::seal::{self, StorageRoot};
use crate::tls::{self, TlsFiles};
use kms_crypto::wrap::RootKey;
use kms_storage::{DataFolder, FolderOwner, LogOptions, StorageError};

/// What a look at the files has found.
#[derive(Debug, Default)]
pub struct Findings {
    /// What keeps the node from starting, or others from talking to it.
    pub problems: Vec<String>,
    /// Conditions that do not stop the node, but that the operator may not intend.
    pub warnings: Vec<String>,
    /// A node runs with the data folder, so that the root key could not be tried on it.
    pub is_running: bool,
}

impl Config {
    /// Looks at certificates, root key and data. The process's memory must be protected already. To try the root key, a data
    /// folder is opened as by a start.
    pub fn look_at_files(&self) -> Findings {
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

    /// Opens the data folder once, if there is one.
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
