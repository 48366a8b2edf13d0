//! Generates the Helm values and the Secret manifests of a region that runs on Kubernetes.
//!
//! ```text
//! OUT/<region>/values.yaml                 the chart's values that follow from the topology
//! OUT/<region>/secrets/certificates.yaml   the certificates of all nodes, because all pods mount the same Secret
//! OUT/<region>/secrets/root-key.yaml       root.key, unless the topology configures the region's seals
//! OUT/<region>/secrets/bootstrap.yaml      the operator certificate of the bootstrap Job
//! OUT/<region>/port-forward                a script that opens the ports in the operators' kmsctl.toml
//! ```

use super::{DAY, Writer};
use crate::certificates::Subject;
use crate::files::{private_folder, write_executable, write_private};
use crate::topology::{Backup, Kubernetes, Listener, Node, Topology, merge};
use crate::witness::restrict;
use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;
use zeroize::Zeroizing;

/// The lifetime of the bootstrap Job's certificate. It is short and never renewed, so that the Job cannot
/// create an empty region after a later loss of all volumes.
const BOOTSTRAP_VALID_FOR: Duration = DAY;

/// The operator name under which the audit trail records the Job's calls.
const BOOTSTRAP_OPERATOR: &str = "kubernetes-bootstrap";

/// Ends the key of a revocation list in the Secret. An operator's `extraSecrets` may already use `-crl.pem`.
const CRL_SUFFIX: &str = "-revoked.pem";

/// A region's release of the chart.
struct Release<'a> {
    region: &'a str,
    name: String,
    section: &'a Kubernetes,
    /// The nodes in the order of their pods.
    nodes: Vec<Node>,
    folder: PathBuf,
}

impl Release<'_> {
    fn manifest(&self, name: &str) -> PathBuf {
        self.folder.join(format!("secrets/{name}.yaml"))
    }
}

impl Writer<'_> {
    /// Writes the files of a region whose root key and certificates exist.
    pub(super) fn release(&mut self, region: &str, section: &Kubernetes) -> anyhow::Result<()> {
        let release = Release {
            region,
            name: self.topology.release_of(region)?,
            section,
            nodes: self.topology.nodes_by_pod(region)?,
            folder: self.paths.out.join(region),
        };

        private_folder(&release.folder.join("secrets"))?;
        self.secret(
            &release,
            "certificates",
            &certificate_files(self.topology, &release),
        )?;
        let needs_file = self.topology.seal_section(region).is_none() || self.retains_root_key_file(region);
        if needs_file && release.folder.join("root.key").exists() {
            let files = [("root.key".to_owned(), release.folder.join("root.key"))];
            self.secret(&release, "root-key", &files.into())?;
        }
        if !release.manifest("bootstrap").exists() {
            self.bootstrap_secret(&release)?;
        }

        if section.port_forward.is_some() {
            let path = release.folder.join("port-forward");
            let script = port_forward_script(&release)?;
            self.write_if_changed_with(&path, &script, write_executable)?;
        }
        self.write_if_changed(&release.folder.join("values.yaml"), &self.values(&release)?)
    }

    /// Writes the manifest of the Secret `RELEASE-<name>`, with the contents of `files` under their keys.
    fn secret(
        &mut self,
        release: &Release<'_>,
        name: &str,
        files: &BTreeMap<String, PathBuf>,
    ) -> anyhow::Result<()> {
        // `data` rather than `stringData`, because applying the latter never removes a key.
        let header = format!(
            "# Written by `kmsctl setup --kubernetes`. It contains private keys.\napiVersion: v1\nkind: Secret\n\
             metadata:\n  name: {}-{name}\n  namespace: \"{}\"\ndata:\n",
            release.name, release.section.namespace
        );
        let mut parts = Zeroizing::new(vec![header]);
        for (key, path) in files {
            let contents = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()));
            let encoded = STANDARD.encode(Zeroizing::new(contents?));
            parts.extend([format!("  {key}: \""), encoded, "\"\n".to_owned()]);
        }
        let text = Zeroizing::new(parts.concat());
        self.write_if_changed_with(&release.manifest(name), &text, write_private)
    }

    fn bootstrap_secret(&mut self, release: &Release<'_>) -> anyhow::Result<()> {
        let subject = Subject {
            dns: "localhost",
            uri: format!("spiffe://{}/operator/{BOOTSTRAP_OPERATOR}", self.topology.cluster),
            valid_for: BOOTSTRAP_VALID_FOR,
        };
        // The files stay, so that an operator can revoke the certificate.
        let authority = self.authority("admin")?;
        let issued = authority.issue(&release.folder.join("bootstrap"), "operator", &subject)?;
        let files = [
            ("admin-ca.pem", authority.certificate().to_owned()),
            ("operator.pem", issued.certificate),
            ("operator-key.pem", issued.key),
        ];
        let files = files.map(|(key, path)| (key.to_owned(), path));
        self.secret(release, "bootstrap", &files.into())
    }

    fn values(&self, release: &Release<'_>) -> anyhow::Result<String> {
        let topology = self.topology;
        let region = release.region;
        let ids: Vec<u64> = release.nodes.iter().map(|node| node.id).collect();
        let account = if topology.home_region() == region {
            topology.account.as_str()
        } else {
            ""
        };
        let mut bootstrap = json!({ "account": account });
        // The chart's Job requires backups by default, because an installation can work without `setup apply`.
        if topology.backup_of(region).and_then(Backup::is_required) == Some(false) {
            bootstrap["requireBackups"] = false.into();
        }
        let config = self.shared_config(release)?;

        let mut text = "# Written by `kmsctl setup --kubernetes`, which overwrites it. Keep your values in another file.\n"
            .to_owned();
        // JSON is also YAML.
        for (key, value) in [
            ("cluster", json!(topology.cluster)),
            ("region", json!(region)),
            ("nodeIds", json!(ids)),
            ("clusterDomain", json!(release.section.cluster_domain)),
            (
                "certificatesIssuedFor",
                json!(format!("{}/{}", release.section.namespace, release.name)),
            ),
            ("bootstrap", bootstrap),
        ] {
            writeln!(text, "{key}: {value}")?;
        }
        if topology.serves_shared_host(region) {
            text += "clientService: {\"probes\":true}\n";
        }

        text += "config:\n";
        for (key, section) in config {
            let section: Value = serde_json::to_value(section)?;
            writeln!(text, "  {key}: {section}")?;
        }
        Ok(text)
    }

    /// Returns the sections of `kmsd.toml` that all pods of a release share.
    fn shared_config(&self, release: &Release<'_>) -> anyhow::Result<toml::Table> {
        let topology = self.topology;
        let region = release.region;
        let mut config = topology.shared_sections(self.seal_section(region))?;
        config.insert("console".to_owned(), self.console(release)?.into());
        if topology.kmip {
            config.insert("kmip".to_owned(), toml::Table::new().into());
        }
        for file in certificate_files(topology, release).keys() {
            if let Some(listener) = file.strip_suffix(CRL_SUFFIX) {
                let section = toml::Table::from_iter([("crl".to_owned(), toml::Value::from(file.as_str()))]);
                config.insert(listener.to_owned(), section.into());
            }
        }

        merge(&mut config, &topology.region_overlay(region)?);
        let Some(former) = self.witnesses.get(region) else {
            return Ok(config);
        };

        let declared = restrict(&config, &topology.own_settings(region, None));
        former.complete(topology, region, None, &declared)
    }

    /// Returns the `[console]` section of a region's nodes.
    fn console(&self, release: &Release<'_>) -> anyhow::Result<toml::Table> {
        let mut regions = toml::Table::new();
        for region in self
            .topology
            .sites()
            .filter(|site| site.as_str() != release.region)
        {
            regions.insert(region.clone(), self.topology.http_url_of(region)?.into());
        }
        let url = toml::Value::from(self.topology.http_url_of(release.region)?);
        let mut console = toml::Table::from_iter([("url".to_owned(), url)]);
        if release.section.port_forward.is_some() {
            let forwarded: Vec<String> = release
                .nodes
                .iter()
                .map(|node| node.url(Listener::Http))
                .collect();
            console.insert("other_urls".to_owned(), forwarded.into());
        }
        if !regions.is_empty() {
            console.insert("regions".to_owned(), regions.into());
        }
        Ok(console)
    }
}

/// Returns the files of the nodes' `tls` folders, by the names that the chart's configurations use.
fn certificate_files(topology: &Topology, release: &Release<'_>) -> BTreeMap<String, PathBuf> {
    let mut files = BTreeMap::new();
    for node in &release.nodes {
        let id = node.id;
        let tls = release.folder.join(format!("node-{id}/tls"));
        for profile in topology.node_profiles(node) {
            let listener = profile.kind;
            let crl = tls.join(format!("{listener}-crl.pem"));
            if crl.exists() {
                files.insert(format!("{listener}{CRL_SUFFIX}"), crl);
            }
            for file in [format!("{listener}.pem"), format!("{listener}-key.pem")] {
                files.insert(format!("node-{id}-{file}"), tls.join(file));
            }
            let ca = format!("{listener}-ca.pem");
            files.insert(ca.clone(), tls.join(ca));
        }
    }
    files
}

fn port_forward_script(release: &Release<'_>) -> anyhow::Result<String> {
    let mut script = format!(
        "#!/bin/sh\n\
         # Written by `kmsctl setup --kubernetes`. Forwards the ports in kmsctl.toml to the pods of {}, until it\n\
         # is stopped. Its arguments, such as --context NAME, are passed to kubectl.\n\
         forward() {{\n    \
             trap 'kill $! 2>/dev/null; exit' TERM\n    \
             # kubectl exits when its pod is replaced.\n    \
             while :; do\n        \
                 kubectl --namespace {} port-forward \"$@\" >/dev/null &\n        \
                 wait $!\n        \
                 sleep 2\n    \
             done\n\
         }}\n\
         loops=\n\
         trap 'kill $loops 2>/dev/null' INT TERM HUP\n",
        release.region, release.section.namespace
    );
    for node in &release.nodes {
        let pod = node.pod.as_ref().context("the node has no pod")?;
        let ports = [Listener::Client, Listener::Admin, Listener::Http]
            .map(|listener| format!("{}:{}", node.operator_port(listener), node.port(listener)));
        writeln!(
            script,
            "forward \"$@\" pod/{pod} {} &\nloops=\"$loops $!\"",
            ports.join(" ")
        )?;
    }
    Ok(script + "wait\n")
}
