//! Checks the files that a configuration names. Start-up stops at the first problem, whereas this check
//! reports all of them.

use super::{Config, HttpListener, Mode};
use crate::previous_kms::PreviousKms;
use crate::tls::{self, Clients, TlsError, TlsFiles};
use std::path::{Path, PathBuf};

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
    /// Returns the folder of the audit trail.
    pub fn audit_folder(&self) -> PathBuf {
        let configured = self.audit.folder.clone();
        configured.unwrap_or_else(|| self.data_dir.join("audit"))
    }

    /// Checks the certificates, the PKCS#11 modules and the backup folder.
    pub fn check_files(&self) -> Findings {
        let mut found = self.check_start_files(tls::check);
        found.warnings.extend(self.rates.warnings());
        self.check_backup_files(&mut found);
        for previous in PreviousKms::all(self).unwrap_or_default() {
            found.warnings.extend(
                previous
                    .credentials()
                    .err()
                    .map(|error| format!("previous_kms: {error}")),
            );
        }
        found
    }

    /// Reads the configuration of this running node again, and returns what would prevent its next start.
    pub fn restart_problems(&self) -> Vec<String> {
        if !self.can_be_read_again() {
            return Vec::new();
        }
        match Self::load(&self.path) {
            // The further lines quote the file.
            Err(error) => error.to_string().lines().take(1).map(str::to_owned).collect(),
            Ok(new)
                if (&new.cluster, &new.region, new.node_id)
                    != (&self.cluster, &self.region, self.node_id) =>
            {
                vec![format!(
                    "{} is for another cluster, region or node",
                    self.path.display()
                )]
            }
            Ok(new) if !new.data_dir.join("log.redb").exists() => {
                vec![format!("data_dir {} has no data", new.data_dir.display())]
            }
            Ok(new) => new.check_start_files(tls::check_loadable).problems,
        }
    }

    /// Whether the settings came from a file. A pipe cannot be read twice.
    pub(super) fn can_be_read_again(&self) -> bool {
        let is_pipe = self.path.metadata().is_ok_and(|file| !file.is_file());
        !self.path.as_os_str().is_empty() && !is_pipe
    }

    fn check_start_files(&self, check: fn(&str, &TlsFiles, Mode, &Path) -> Result<(), TlsError>) -> Findings {
        let mut found = Findings::default();
        let http = self.http.as_ref().and_then(HttpListener::tls_files);
        let listeners: [(_, Option<TlsFiles>); 7] = [
            ("client", Some(self.client.tls_files(Clients::Grpc))),
            ("http", http),
            ("xks", self.xks.as_ref().map(super::XksListener::tls_files)),
            (
                "kmip",
                self.kmip
                    .as_ref()
                    .map(|kmip| kmip.tls_files(Clients::Kmip(Default::default()))),
            ),
            ("admin", Some((&self.admin).into())),
            ("raft", Some(self.node_tls_files(&self.raft))),
            (
                "replication",
                Some(self.node_tls_files(&self.replication.listener())),
            ),
        ];
        for (listener, files) in listeners {
            if let Some(files) = files
                && let Err(error) = check(listener, &files, self.mode, &self.data_dir)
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
        self.check_hsm_files(&mut found);
        found.problems.extend(PreviousKms::all(self).err());
        found
    }
}
