//! Generates and renews the files of a topology. Existing files that are still valid are kept.
//!
//! ```text
//! AUTHORITIES/<name>-ca.pem, -ca-key.pem   the CAs of callers and operators, and two for each region
//! AUTHORITIES/<name>-crl.pem, issued/      their revocation lists, and copies of all that they have issued
//! OUT/generated.toml                       the record of the last run
//! OUT/<region>/root.key                    the region's root key, unless the topology configures its seals
//! OUT/<region>/node-<id>/                  one node's kmsd.toml, stamp.toml, root.key and tls/
//! OUT/<region>/haproxy.cfg                 the load balancer of the region's shared host name
//! OUT/inventory.json                       the machines, for Ansible
//! OUT/kmip/<scope>/<user>/                 the files of a KMIP client, from `kmsctl kmip clients add`
//! OUT/<role>s/<name>/                      the kmsctl.toml and certificates of an operator, auditor or viewer
//! ```
//!
//! A region on Kubernetes gets the files of `kubernetes.rs` instead of each node's `kmsd.toml` and `root.key`.

mod clock;
mod configs;
mod expectations;
mod kubernetes;
mod people;

pub use clock::clock_warnings;
pub use people::{awaited_requests, leftover_certificates, operator_folder};

use crate::ansible::write_inventory;
use crate::certificates::{
    AUTHORITY_VALID_FOR, Authority, Certificate, MARK, RevocationList, has_authority_key_identifier,
};
use crate::files::{private_folder, read_text, remove_if_present, write_private, write_public};
use crate::generated::Generated;
use crate::haproxy::balancer_file;
use crate::inventory::Profile;
use crate::kmip::KMIP;
use crate::record::RegionRecord;
use crate::revocation::entries;
use crate::root_key::generate_root_key;
use crate::seals::RegionSeals;
use crate::signer::{Renewal, Signer, update_file};
use crate::topology::{Node, Topology};
use crate::witness::FormerSettings;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

const DAY: Duration = Duration::from_secs(86_400);

/// The output folders and the `kmsd` binary.
#[derive(Debug)]
pub struct Paths {
    /// The parent of the nodes' and operators' folders.
    pub out: PathBuf,
    /// The folder of the CAs' private keys, which never goes to a node.
    pub authorities: PathBuf,
    /// The binary that generates root keys and checks settings.
    pub kmsd: PathBuf,
}

struct Writer<'a> {
    topology: &'a Topology,
    paths: &'a Paths,
    /// The seals of each region, as read before any file was changed.
    seals: BTreeMap<String, RegionSeals>,
    /// The settings of each witness, read at the same time.
    witnesses: BTreeMap<String, FormerSettings>,
    written: Vec<PathBuf>,
}

/// Writes the files that are missing, outdated or about to expire, and returns their paths.
///
/// # Errors
/// If an existing region's folder or CA key is missing, a file cannot be written, or `kmsd` fails.
pub fn write(topology: &Topology, paths: &Paths) -> anyhow::Result<Vec<PathBuf>> {
    private_folder(&paths.out)?;
    let mut writer = Writer {
        topology,
        paths,
        seals: BTreeMap::new(),
        witnesses: BTreeMap::new(),
        written: Vec::new(),
    };

    writer.check_cluster_name()?;
    for region in topology.regions.keys() {
        writer.check_secrets_are_present(region)?;

        let seals = RegionSeals::read(topology, &paths.out, region)?;
        seals.check_keys_are_unchanged()?;
        writer.seals.insert(region.clone(), seals);
    }
    for region in topology.witnesses() {
        let former = FormerSettings::read(topology, &paths.out, region)?;
        writer.witnesses.insert(region.clone(), former);
    }
    for node in topology.nodes()? {
        writer.check_config(&node)?;
    }

    // The defaults are saved first, so that an interrupted first run keeps them.
    let record = Generated::read_or_start(topology, paths)?;
    record.write(&paths.out)?;

    // With a list from the start, revoking a KMIP client needs no restart, which would disturb the others.
    let kmip_list = RevocationList::path(&paths.authorities, KMIP);
    if topology.kmip && !kmip_list.exists() && !paths.authorities.join("kmip-ca.pem").exists() {
        writer.authority(KMIP)?.revoke(&[], &kmip_list)?;
    }

    for (region, former) in &writer.witnesses {
        former.record_credentials(topology, &paths.out, region)?;
    }
    for (region, seals) in &writer.seals {
        seals.update_record(&paths.out, region)?;
    }
    for region in topology.regions.keys() {
        writer.region(region)?;
    }
    for region in topology.retired() {
        writer.balancer(region)?;
    }
    write_inventory(topology, &paths.out)?;
    for profile in topology.personal_profiles() {
        writer.issue(&profile)?;
    }
    for (role, name) in topology.people() {
        writer.person(role, name)?;
    }

    writer.expectations(record)?;
    Ok(writer.written)
}

impl Writer<'_> {
    fn seal_section(&self, region: &str) -> Option<toml::Table> {
        self.seals.get(region)?.section()
    }

    fn retains_root_key_file(&self, region: &str) -> bool {
        self.seals
            .get(region)
            .is_some_and(RegionSeals::retains_root_key_file)
    }

    fn authority(&self, name: &str) -> anyhow::Result<Authority> {
        Authority::open_or_create_with_lifetime(&self.paths.authorities, name, MARK, AUTHORITY_VALID_FOR)
    }

    /// Returns whether an earlier run has generated a region's files. Such a region never gets a new root key,
    /// which could not decrypt its data.
    fn is_generated(&self, region: &str) -> bool {
        self.paths
            .authorities
            .join(format!("{region}-raft-ca-key.pem"))
            .exists()
            || RegionRecord::path(&self.paths.out, region).exists()
            || entries(&self.paths.out.join(region))
                .iter()
                .flatten()
                .any(|node| node.join("kmsd.toml").exists())
    }

    /// The name is part of every identity and every data folder, so it cannot change.
    fn check_cluster_name(&self) -> anyhow::Result<()> {
        for profile in self
            .topology
            .nodes()?
            .iter()
            .flat_map(|node| self.topology.node_profiles(node))
            .filter(|profile| profile.kind == "raft")
        {
            if let Ok(current) = Certificate::read(&profile.files(&self.paths.out).certificate)
                && let Some(existing) = current.uri.split('/').nth(2)
            {
                anyhow::ensure!(
                    existing == self.topology.cluster,
                    "{} has the files of the cluster {existing:?}, which cannot be renamed to {:?}, so no file was changed. \
                     Restore the name, or give a new installation another --out",
                    self.paths.out.display(),
                    self.topology.cluster
                );
            }
        }
        Ok(())
    }

    /// Fails if an existing region's CA keys are missing, because its nodes would reject new CAs. Its root key
    /// may be kept elsewhere, unless the region's whole folder has to be written again.
    fn check_secrets_are_present(&self, region: &str) -> anyhow::Result<()> {
        let folder = self.paths.out.join(region);
        let has_key = |authority: &str| {
            let key = format!("{authority}-ca-key.pem");
            self.paths.authorities.join(key).exists()
        };
        for node in self.topology.nodes_of(region)? {
            let tls = folder.join(format!("node-{}/tls", node.id));
            for Profile {
                kind: listener,
                authority,
                ..
            } in self.topology.node_profiles(&node)
            {
                anyhow::ensure!(
                    has_key(&authority) || !tls.join(format!("{listener}-ca.pem")).exists(),
                    "node {} in {region} trusts a CA whose private key, {authority}-ca-key.pem, is not in {}. Put it \
                     back, or pass its folder with --authorities. If it is lost, see docs/runbooks/lost-ca-keys.md",
                    node.id,
                    self.paths.authorities.display()
                );
            }
        }
        let root_key = folder.join("root.key");
        anyhow::ensure!(
            folder.exists() || !self.is_generated(region) || self.topology.seal_section(region).is_some(),
            "the root key of {region} is missing from {}. Copy root.key from one of the region's nodes: a new \
             key could not decrypt the region's data. If the region now uses other seals, describe them in the \
             topology's [seal] section",
            root_key.display()
        );
        Ok(())
    }

    fn region(&mut self, region: &str) -> anyhow::Result<()> {
        let nodes = self.topology.nodes_of(region)?;
        let folder = self.paths.out.join(region);
        private_folder(&folder)?;
        let kubernetes = self.topology.kubernetes.get(region);
        if self.topology.seal_section(region).is_none()
            && (folder.join("root.key").exists() || !self.is_generated(region))
        {
            self.root_key_files(&folder, if kubernetes.is_some() { &[] } else { &nodes })?;
        } else if self.retains_root_key_file(region)
            && kubernetes.is_none()
            && folder.join("root.key").exists()
        {
            // Only new nodes get a copy, because `kmsctl seal remove` may have deleted those of the others.
            let mut new = nodes.clone();
            new.retain(|node| !folder.join(format!("node-{}", node.id)).exists());
            self.root_key_files(&folder, &new)?;
        }

        nodes.iter().try_for_each(|node| self.node(node))?;
        self.balancer(region)?;
        kubernetes.map_or(Ok(()), |section| self.release(region, section))
    }

    /// Writes the configuration of a region's load balancer, if it has one.
    fn balancer(&mut self, region: &str) -> anyhow::Result<()> {
        let Some(file) = balancer_file(self.topology, region)? else {
            return Ok(());
        };

        let folder = self.paths.out.join(region);
        private_folder(&folder)?;
        self.write_if_changed(&folder.join("haproxy.cfg"), &file.text)
    }

    /// Generates a region's root key file if it is missing, and copies it to the folders of its nodes.
    fn root_key_files(&mut self, folder: &Path, nodes: &[Node]) -> anyhow::Result<()> {
        let root_key = folder.join("root.key");
        if !root_key.exists() {
            generate_root_key(&self.paths.kmsd, &root_key, self.topology.is_development())?;
            self.written.push(root_key.clone());
        }
        let contents = std::fs::read(&root_key)?;
        let (existing, missing): (Vec<_>, Vec<_>) = nodes
            .iter()
            .map(|node| folder.join(format!("node-{}/root.key", node.id)))
            .partition(|copy| copy.exists());
        for copy in existing {
            anyhow::ensure!(
                std::fs::read(&copy)?.trim_ascii_end() == contents.trim_ascii_end(),
                "{} differs from the region's root key {}. After a root key rotation, both must be copies of the \
                 file on a running node. If you are recreating the region, move its old node folders elsewhere first",
                copy.display(),
                root_key.display()
            );
        }
        for copy in missing {
            private_folder(copy.parent().unwrap_or(folder))?;
            write_private(&copy, &contents)?;
            self.written.push(copy);
        }
        Ok(())
    }

    fn node(&mut self, node: &Node) -> anyhow::Result<()> {
        let folder = self
            .paths
            .out
            .join(&node.region)
            .join(format!("node-{}", node.id));
        let tls = folder.join("tls");
        private_folder(&tls)?;

        let mut with_crl = Vec::new();
        for profile in self.topology.node_profiles(node) {
            self.issue(&profile)?;
            self.write_trusted_authorities(&profile, &tls)?;
            let has_crl = self.write_revocation_lists(&profile, &tls)?;
            if has_crl {
                with_crl.push(profile.kind);
            }
        }

        match node.pod {
            Some(_) => Ok(()),
            None => self.write_config(&folder, "kmsd.toml", &self.config_of(node, &with_crl)?),
        }
    }

    /// Writes the certificates of the CAs that a listener trusts.
    fn write_trusted_authorities(&mut self, profile: &Profile, tls: &Path) -> anyhow::Result<()> {
        let mut trusted = String::new();
        for authority in self.topology.trusted_by(profile) {
            trusted += &read_text(self.authority(&authority)?.certificate())?;
        }
        self.write_if_changed(&tls.join(format!("{}-ca.pem", profile.kind)), &trusted)
    }

    /// Writes the revocation lists of the CAs that a listener trusts, and returns whether it has such a file.
    fn write_revocation_lists(&mut self, profile: &Profile, tls: &Path) -> anyhow::Result<bool> {
        let mut lists = String::new();
        for authority in self.topology.trusted_by(profile) {
            let list = RevocationList::path(&self.paths.authorities, &authority);
            if list.exists() {
                lists += &read_text(&list)?;
            }
        }

        let crl = tls.join(format!("{}-crl.pem", profile.kind));
        if !lists.is_empty() {
            self.write_if_changed(&crl, &lists)?;
        } else if profile.kind == "replication" {
            // The list's region has left the topology, and nodes reject a list without its CA.
            remove_if_present(&crl)?;
        }
        Ok(crl.exists())
    }

    /// Issues a certificate, unless the existing one has all its names and is not due. One that is only due keeps its key.
    fn issue(&mut self, profile: &Profile) -> anyhow::Result<()> {
        let paths = self.paths;
        let files = profile.files(&paths.out);
        let current = Certificate::read(&files.certificate).ok();

        // Only the client listeners face strict verifiers.
        let is_verifiable = profile.kind != "client" || has_authority_key_identifier(&files.certificate);
        let is_requested = profile.request(&paths.out).exists();
        let is_key_elsewhere = is_requested || (self.may_lack_key(profile) && !files.key.exists());
        let is_key_suitable =
            !self.needs_rsa(profile) || current.as_ref().is_some_and(|current| current.key.is_rsa());
        let has_key = is_key_elsewhere || files.key.exists();
        let has_all_names = current.as_ref().is_some_and(|current| {
            current.uri == profile.uri && profile.names.iter().all(|name| current.names.contains(name))
        });
        let fits = has_key && is_key_suitable && is_verifiable && has_all_names;
        let is_due = || {
            current
                .as_ref()
                .is_none_or(|current| current.time_left() <= self.topology.renewal_window())
        };
        if fits && !is_due() && !current.as_ref().is_some_and(Certificate::is_premature) {
            return Ok(());
        }

        let authority = self.authority(&profile.authority)?;
        let signer = Signer {
            topology: self.topology,
            authorities: &paths.authorities,
            keeps_copies: true,
        };

        if let Some(current) = &current {
            signer.record(current)?;
            let is_revoked = authority
                .read_list(&RevocationList::path(&paths.authorities, &profile.authority))?
                .revokes(current);
            let may_keep_key = is_key_elsewhere || (fits && !is_revoked);
            if may_keep_key && is_key_suitable {
                match signer.renew(profile, current, true)? {
                    Renewal::Renewed(renewed) => {
                        update_file(&files.certificate, &renewed)?;
                        self.written.push(files.certificate);
                        return Ok(());
                    }
                    Renewal::NotDue => return Ok(()),
                    // The next certificate from another CA may have been installed early on purpose.
                    Renewal::External if fits && !is_due() => return Ok(()),
                    Renewal::External => {}
                }
            }
        }

        if is_requested {
            return Ok(());
        }
        self.issue_with_new_key(profile, &authority, &signer)
    }

    /// Whether a certificate's private key may be absent from its folder. With approvals, such keys are
    /// deleted there once their owners have them. Only the Secrets of Kubernetes are built from them again.
    fn may_lack_key(&self, profile: &Profile) -> bool {
        let folder = self.paths.out.join(&profile.folder);
        let is_in_secret = self
            .topology
            .kubernetes
            .keys()
            .any(|region| folder.starts_with(self.paths.out.join(region)));
        self.topology.approvals && !is_in_secret
    }

    fn needs_rsa(&self, profile: &Profile) -> bool {
        self.topology.kmip_rsa && profile.kind == KMIP
    }

    fn issue_with_new_key(
        &mut self,
        profile: &Profile,
        authority: &Authority,
        signer: &Signer<'_>,
    ) -> anyhow::Result<()> {
        let algorithm = if self.needs_rsa(profile) {
            &rcgen::PKCS_RSA_SHA256
        } else {
            &rcgen::PKCS_ECDSA_P256_SHA256
        };
        let (certificate, key) =
            authority.generate(algorithm, profile.names.clone(), &profile.uri, profile.valid_for)?;

        let files = profile.files(&self.paths.out);
        private_folder(&self.paths.out.join(&profile.folder))?;
        write_private(&files.key, key.as_bytes())?;
        write_public(&files.certificate, certificate.as_bytes())?;
        signer.record(&Certificate::read(&files.certificate)?)?;
        self.written.extend([files.certificate, files.key]);
        Ok(())
    }

    fn write_if_changed(&mut self, path: &Path, text: &str) -> anyhow::Result<()> {
        self.write_if_changed_with(path, text, write_public)
    }

    fn write_if_changed_with(
        &mut self,
        path: &Path,
        text: &str,
        write: fn(&Path, &[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if std::fs::read(path).is_ok_and(|existing| *Zeroizing::new(existing) == text.as_bytes()) {
            return Ok(());
        }
        write(path, text.as_bytes())?;
        self.written.push(path.to_owned());
        Ok(())
    }
}
