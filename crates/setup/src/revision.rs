//! The revision of an output folder, by which the playbook and `kmsctl` recognize an older copy of it.
//!
//! A change of the topology raises the revision to the current time. A change of certificates or revocation lists alone adds
//! only one, so that a renewal in an old copy does not make that copy pass for the one with the newest topology.

use crate::expected::{self, Expected};
use crate::files::write_public;
use crate::generated::Generated;
use crate::inventory::person_folder;
use crate::revocation::{entries, file_name};
use crate::signer::Signer;
use crate::topology::Topology;
use aws_lc_rs::digest::{Context, SHA256};
use kms_text::stamp::{self, Stamp};
use std::path::{Path, PathBuf};

/// Returns a digest of the certificates of the topology's nodes and people, and of the CAs and their revocation lists.
pub(crate) fn certificates_digest(
    topology: &Topology,
    out: &Path,
    authorities: &Path,
) -> anyhow::Result<String> {
    let mut files = topology.certificate_files(out)?;
    if authorities.exists() {
        let is_public = |path: &PathBuf| {
            ["-ca.pem", "-crl.pem"]
                .iter()
                .any(|end| file_name(path).ends_with(end))
        };
        files.extend(entries(authorities)?.into_iter().filter(is_public));
    }

    // A revocation deletes certificates, so some may be missing.
    let mut digest = Context::new(&SHA256);
    for pem in files.iter().filter_map(|path| kms_text::read_pem(path).ok()) {
        digest.update(pem.as_bytes());
    }
    Ok(base16ct::lower::encode_string(digest.finish().as_ref()))
}

/// Returns the text of a node's `stamp.toml`.
pub(crate) fn stamp_text(stamp: &Stamp) -> anyhow::Result<String> {
    Ok(format!(
        "# Written by `kmsctl setup`. Install it beside kmsd.toml, and keep it as private as that file.\n{}",
        toml::to_string(stamp)?
    ))
}

/// Returns the text of a person's `expected.toml`.
pub(crate) fn expected_text(expected: &Expected) -> anyhow::Result<String> {
    Ok(format!(
        "# Written by `kmsctl setup`. Keep it beside kmsctl.toml: `kmsctl status` compares the nodes with it.\n{}",
        toml::to_string(expected)?
    ))
}

impl Signer<'_> {
    /// Raises the revision of `out` if its certificates or revocation lists have changed since it was last raised. Every
    /// command that changes them outside `kmsctl setup` must call this.
    ///
    /// # Errors
    /// If a file cannot be read or written. Repeating the call completes it.
    pub fn update_revision(&self, out: &Path) -> anyhow::Result<()> {
        let mut record = Generated::read(out)?;
        let digest = Some(certificates_digest(self.topology, out, self.authorities)?);
        let Some(expected) = record.expected.as_mut().filter(|_| record.certificates != digest) else {
            return Ok(());
        };
        expected.revision = expected.revision.saturating_add(1);

        // The topology file may have been edited since the last run, so the record names the nodes.
        for region in &expected.regions {
            for node in &region.nodes {
                let folder = out.join(&region.name).join(format!("node-{}", node.id));
                if let Some(mut stamp) = Stamp::read(&folder) {
                    stamp.revision = expected.revision;
                    write_public(&folder.join(stamp::FILE), stamp_text(&stamp)?.as_bytes())?;
                }
            }
        }

        let text = expected_text(expected)?;
        for (role, name) in self.topology.people() {
            let path = person_folder(out, role, name).join(expected::FILE);
            if path.exists() {
                write_public(&path, text.as_bytes())?;
            }
        }

        record.certificates = digest;
        record.write(out)
    }
}
