//! Generates and renews the files of a topology. Existing files that are still valid are kept.
//!
//! ```text
//! AUTHORITIES/<name>-ca.pem, -ca-key.pem   the CAs of callers and operators, and two for each region
//! OUT/<region>/root.key                    the region's root key, unless the topology configures its seals
//! OUT/<region>/node-<id>/                  one node's kmsd.toml, root.key and tls/
//! OUT/operators/<name>/                    one operator's kmsctl.toml and certificates
//! ```
//!
//! A region on Kubernetes gets the files of `kubernetes.rs` instead of each node's `kmsd.toml` and `root.key`.

mod kubernetes;

use crate::certificates::{
    Authority, CertificateFiles, Subject, expiry_if_issued_to, has_authority_key_identifier,
};
use crate::files::{private_folder, write_private, write_public};
use crate::node_config::node_config;
use crate::root_key::generate_root_key;
use crate::topology::{Listener, Node, Topology};
use anyhow::Context;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use zeroize::Zeroizing;

/// The organization name of the CAs. Unlike `DEVELOPMENT_MARK`, production nodes accept it.
const MARK: &str = "Concord KMS";

const DAY: Duration = Duration::from_secs(86_400);

/// The lifetime of a CA, which must exceed that of the certificates it issues.
const AUTHORITY_VALID_FOR: Duration = Duration::from_secs(10 * 365 * 86_400);

/// The output folders and the `kmsd` binary.
#[derive(Debug)]
pub struct Paths {
    /// The parent of the nodes' and operators' folders.
    pub out: PathBuf,
    /// The folder of the CAs' private keys, which never goes to a node.
    pub authorities: PathBuf,
    /// The binary that generates root keys.
    pub kmsd: PathBuf,
}

/// Returns the folder with an operator's certificates and `kmsctl.toml`.
pub fn operator_folder(out: &Path, operator: &str) -> PathBuf {
    out.join("operators").join(operator)
}

struct Writer<'a> {
    topology: &'a Topology,
    paths: &'a Paths,
    written: Vec<PathBuf>,
}

/// Writes the files that are missing, outdated or about to expire, and returns their paths.
///
/// # Errors
/// If an existing region's root key or CA key is missing, a file cannot be written, or `kmsd` fails.
pub fn write(topology: &Topology, paths: &Paths) -> anyhow::Result<Vec<PathBuf>> {
    private_folder(&paths.out)?;
    let mut writer = Writer {
        topology,
        paths,
        written: Vec::new(),
    };
    for region in topology.regions.keys() {
        writer.check_secrets_are_present(region)?;
    }
    for region in topology.regions.keys() {
        writer.region(region)?;
    }
    for operator in &topology.operators {
        writer.operator(operator)?;
    }
    Ok(writer.written)
}

impl Writer<'_> {
    fn authority(&self, name: &str) -> anyhow::Result<Authority> {
        Authority::open_or_create_with_lifetime(&self.paths.authorities, name, MARK, AUTHORITY_VALID_FOR)
    }

    /// Fails if an existing region's CA keys or root key are missing. With new CAs its nodes would reject
    /// each other, and with a new root key they could not decrypt their data.
    fn check_secrets_are_present(&self, region: &str) -> anyhow::Result<()> {
        let folder = self.paths.out.join(region);
        let has_key = |authority: &str| {
            let key = format!("{authority}-ca-key.pem");
            self.paths.authorities.join(key).exists()
        };
        let own = |purpose: &str| format!("{region}-{purpose}");
        for node in self.topology.nodes_of(region)? {
            let tls = folder.join(format!("node-{}/tls", node.id));
            for (listener, authority) in [
                ("client", "client".to_owned()),
                ("admin", "admin".to_owned()),
                ("raft", own("raft")),
                ("replication", own("replication")),
            ] {
                anyhow::ensure!(
                    has_key(&authority) || !tls.join(format!("{listener}-ca.pem")).exists(),
                    "node {} in {region} trusts a CA whose private key, {authority}-ca-key.pem, is not in {}. Put it \
                     back, or pass its folder with --authorities",
                    node.id,
                    self.paths.authorities.display()
                );
            }
        }
        let root_key = folder.join("root.key");
        anyhow::ensure!(
            root_key.exists() || !has_key(&own("raft")) || self.topology.seal_section(region).is_some(),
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
        if self.topology.seal_section(region).is_none() {
            self.root_key_files(&folder, if kubernetes.is_some() { &[] } else { &nodes })?;
        }
        nodes.iter().try_for_each(|node| self.node(node))?;
        kubernetes.map_or(Ok(()), |section| self.release(region, section))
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
        let (cluster, name) = (&self.topology.cluster, &node.region);
        let uri = format!("spiffe://{cluster}/region/{name}/node/{}", node.id);
        let raft_dns = format!("node-{}.{name}.{cluster}.concord.internal", node.id);
        let replication_dns = format!("{name}.{cluster}.concord.internal");
        let (mut client_names, mut admin_names) = (vec![node.host.clone()], vec![node.host.clone()]);
        if let Some((section, pod)) = self.topology.kubernetes.get(name).zip(node.pod.as_ref()) {
            admin_names.extend(pod.forwarded_base.map(|_| "localhost".to_owned()));
            client_names = [admin_names.clone(), section.client_names(&pod.release)].concat();
        }
        for (listener, authority, names) in [
            ("client", "client".to_owned(), client_names),
            ("admin", "admin".to_owned(), admin_names),
            ("raft", format!("{name}-raft"), vec![raft_dns]),
            (
                "replication",
                format!("{name}-replication"),
                vec![replication_dns],
            ),
        ] {
            self.issue(&authority, &tls, listener, &names, &uri)?;
            let trusted = match listener {
                "replication" => self.replication_authorities()?,
                _ => kms_text::read(self.authority(&authority)?.certificate())?,
            };
            self.write_if_changed(&tls.join(format!("{listener}-ca.pem")), &trusted)?;
        }
        match node.pod {
            Some(_) => Ok(()),
            None => self.write_config(&folder, "kmsd.toml", &node_config(self.topology, node)?),
        }
    }

    /// Writes a configuration file. The operator may have edited an existing one, so different settings go to
    /// `<name>.new` instead.
    fn write_config(&mut self, folder: &Path, name: &str, text: &str) -> anyhow::Result<()> {
        let path = folder.join(name);
        match std::fs::read(&path) {
            Ok(existing) if !has_same_settings(&existing, text) => {
                self.write_if_changed(&folder.join(format!("{name}.new")), text)
            }
            Ok(_) => Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => self.write_if_changed(&path, text),
            Err(error) => anyhow::bail!("cannot read {}: {error}", path.display()),
        }
    }

    /// Returns the bundle of all regions' replication CAs. One bundle is safe, because each pinned identity
    /// names the only CA that is accepted for that region.
    fn replication_authorities(&self) -> anyhow::Result<String> {
        let mut all = String::new();
        for region in self.topology.regions.keys() {
            let authority = self.authority(&format!("{region}-replication"))?;
            all += &kms_text::read(authority.certificate())?;
        }
        Ok(all)
    }

    /// Issues a certificate, unless the existing one has all these names and over a third of its lifetime
    /// left.
    fn issue(
        &mut self,
        authority: &str,
        folder: &Path,
        name: &str,
        names: &[String],
        uri: &str,
    ) -> anyhow::Result<()> {
        let valid_for = DAY * u32::from(self.topology.valid_days);
        let files = CertificateFiles::in_folder(folder, name);
        let is_valid_for = |dns: &String| {
            expiry_if_issued_to(&files.certificate, dns, uri)
                .is_some_and(|end| end > SystemTime::now() + valid_for / 3)
        };
        // Only the client listeners face strict verifiers. Other certificates are not replaced early, because
        // revoking one requires its file.
        let is_verifiable = name != "client" || has_authority_key_identifier(&files.certificate);
        if files.key.exists() && is_verifiable && names.iter().all(is_valid_for) {
            return Ok(());
        }
        let (dns, aliases) = names.split_first().context("a certificate needs a name")?;
        let subject = Subject {
            dns,
            uri: uri.to_owned(),
            valid_for,
        };
        self.authority(authority)?
            .issue_with_aliases(folder, name, &subject, aliases)?;
        self.written.push(files.certificate);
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

    fn operator(&mut self, name: &str) -> anyhow::Result<()> {
        let folder = operator_folder(&self.paths.out, name);
        private_folder(&folder)?;
        let (cluster, account) = (&self.topology.cluster, &self.topology.account);
        let operator = format!("spiffe://{cluster}/operator/{name}");
        let caller = format!("spiffe://{cluster}/account/{account}/user/{name}");
        for (authority, file, uri) in [("admin", "operator", operator), ("client", "caller", caller)] {
            self.issue(authority, &folder, file, &["localhost".to_owned()], &uri)?;
            let trusted = kms_text::read(self.authority(authority)?.certificate())?;
            self.write_if_changed(&folder.join(format!("{authority}-ca.pem")), &trusted)?;
        }
        let mut text = "# Written by `kmsctl setup`. Each context is one region.\n".to_owned();
        writeln!(text, "default_context = \"{}\"", self.topology.home_region())?;
        for region in self.topology.regions.keys() {
            let nodes = self.topology.nodes_by_pod(region)?;
            let list = |listener| {
                let addresses = nodes.iter().map(|node| format!("\"{}\"", node.url(listener)));
                addresses.collect::<Vec<_>>().join(", ")
            };
            let http = nodes
                .first()
                .map(|node| node.url(Listener::Http))
                .unwrap_or_default();
            write!(
                text,
                "\n[contexts.{region}]\nendpoints = [{}]\nadmin_endpoints = [{}]\nhttp_endpoint = \"{http}\"\n\
                 http_server_ca = \"client-ca.pem\"\nserver_ca = \"client-ca.pem\"\ncertificate = \"caller.pem\"\nkey = \
                 \"caller-key.pem\"\nadmin_server_ca = \"admin-ca.pem\"\nadmin_certificate = \"operator.pem\"\nadmin_key = \
                 \"operator-key.pem\"\n",
                list(Listener::Client),
                list(Listener::Admin),
            )?;
        }
        self.write_config(&folder, "kmsctl.toml", &text)
    }
}

/// Compares two TOML files, ignoring comments, layout and encoding.
fn has_same_settings(existing: &[u8], generated: &str) -> bool {
    let parse = |text: &str| toml::from_str::<toml::Table>(text).ok();
    kms_text::decode(existing).is_ok_and(|existing| parse(&existing) == parse(generated))
}
