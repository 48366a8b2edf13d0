//! Checks the files that a configuration names. Start-up stops at the first problem, whereas this check
//! reports all of them.

use super::{Config, HttpListener};
use crate::keyring::Keyring;
use crate::seal::offline;
use crate::tls::{self, TlsFiles};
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
    /// Checks the certificates, the seals, and the backup and data folders. To test the root key, it opens
    /// the data folder as start-up does. The process's memory must already be protected.
    pub fn check_files(&self) -> Findings {
        let mut found = Findings::default();
        let http = self.http.as_ref().and_then(HttpListener::tls_files);
        let listeners: [(_, Option<TlsFiles>); 6] = [
            ("client", Some((&self.client).into())),
            ("http", http),
            ("xks", self.xks.as_ref().map(super::XksListener::tls_files)),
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
        let endpoints = self.xks_endpoints.iter();
        found
            .problems
            .extend(endpoints.filter_map(|endpoint| endpoint.load_tls().err()));
        found.warnings.extend(self.rates.warnings());
        self.check_hsm_files(&mut found);
        self.check_backup_files(&mut found);
        if let Err(error) = self.check_seals(&mut found) {
            found.problems.push(error.to_string());
        }
        found
    }

    /// Tries the automatic seals, and tests the keys that they yield against the data folder.
    fn check_seals(&self, found: &mut Findings) -> Result<(), Box<dyn std::error::Error>> {
        let opened = offline::open_automatic(self)?;
        let failures = opened.failures.iter().map(ToString::to_string);
        let seals = offline::seals_of(self).list().unwrap_or_default();
        if opened.keys.is_empty() {
            found.problems.extend(failures);
            let reason = match seals.is_empty() {
                true => "it has no seals yet",
                false => "no automatic seal opens",
            };
            found
                .warnings
                .push(format!("seal: the node will start sealed, because {reason}"));
            return Ok(());
        }
        found.warnings.extend(failures);
        match self.open_data(&offline::keyring_of(opened.keys)?) {
            Ok(()) => {}
            Err(StorageError::Locked(_)) => found.is_running = true,
            Err(error @ StorageError::RootKey(_)) => {
                let automatic = seals.iter().filter(|seal| seal.provider().is_automatic());
                let sources: Vec<String> = automatic.map(kms_seal::Seal::detail).collect();
                found.problems.push(format!("{}: {error}", sources.join(", ")));
            }
            Err(error) => found
                .problems
                .push(format!("{}: {error}", self.data_dir.display())),
        }
        Ok(())
    }

    /// Opens and closes the data folder, if it has been formatted.
    fn open_data(&self, keyring: &Keyring) -> Result<(), StorageError> {
        let identity = FolderOwner {
            cluster: self.cluster.clone(),
            region: self.region.to_string(),
            node_id: self.node_id,
        };
        match DataFolder::open(&self.data_dir, &identity, keyring, LogOptions::default()) {
            Ok(_) | Err(StorageError::NotFormatted(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
