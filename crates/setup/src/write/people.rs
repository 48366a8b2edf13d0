//! Generates the folders of operators, auditors and viewers.

use super::{Paths, Writer};
use crate::files::private_folder;
use crate::inventory::person_folder;
use crate::revocation::unlisted_certificates;
use crate::signer::Signer;
use crate::topology::{Listener, OPERATOR, Topology};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// Returns the folder with an operator's certificates and `kmsctl.toml`.
pub fn operator_folder(out: &Path, operator: &str) -> PathBuf {
    person_folder(out, OPERATOR, operator)
}

/// Returns a warning for each person who generates their own key and has no certificate.
pub fn awaited_requests(topology: &Topology, out: &Path) -> Vec<String> {
    topology
        .personal_profiles()
        .iter()
        .filter(|profile| !profile.files(out).certificate.exists())
        .map(|profile| {
            format!(
                "{} has no {} certificate. Ask for a new signing request, and run \
                 `kmsctl certificates issue`.",
                profile.holder, profile.kind
            )
        })
        .collect()
}

/// Returns a warning for each valid certificate that grants a person more than the topology does.
///
/// # Errors
/// If a certificate or a revocation list cannot be read.
pub fn leftover_certificates(topology: &Topology, paths: &Paths) -> anyhow::Result<Vec<String>> {
    let signer = Signer {
        topology,
        authorities: &paths.authorities,
        keeps_copies: false,
    };
    let warn = |holder| {
        format!(
            "{holder} is no longer in the topology, but still has access. Revoke it with `kmsctl certificates revoke`."
        )
    };
    Ok(unlisted_certificates(&signer, &paths.out)?
        .keys()
        .map(warn)
        .collect())
}

impl Writer<'_> {
    pub(super) fn person(&mut self, role: &str, name: &str) -> anyhow::Result<()> {
        let topology = self.topology;
        let folder = person_folder(&self.paths.out, role, name);
        private_folder(&folder)?;
        for authority in ["admin", "client"] {
            let trusted = kms_text::read(self.authority(authority)?.certificate())?;
            self.write_if_changed(&folder.join(format!("{authority}-ca.pem")), &trusted)?;
        }
        self.write_config(&folder, "kmsctl.toml", &contexts(topology, role)?)
    }
}

/// Returns a `kmsctl.toml`. It lists every node, so that `kmsctl` does not depend on a load balancer.
fn contexts(topology: &Topology, role: &str) -> anyhow::Result<String> {
    let caller = if topology.gets_caller_certificate(role) {
        "certificate = \"caller.pem\"\nkey = \"caller-key.pem\"\n"
    } else {
        ""
    };
    let mut text = "# Written by `kmsctl setup`. Each context is one region.\n".to_owned();
    writeln!(text, "default_context = \"{}\"", topology.home_region())?;
    for region in topology.regions.keys() {
        let nodes = topology.nodes_by_pod(region)?;
        let list = |listener| {
            let addresses = nodes.iter().map(|node| format!("\"{}\"", node.url(listener)));
            addresses.collect::<Vec<_>>().join(", ")
        };
        write!(
            text,
            "\n[contexts.{region}]\nendpoints = [{}]\nadmin_endpoints = [{}]\nhttp_endpoint = \"{}\"\n\
             http_server_ca = \"client-ca.pem\"\nserver_ca = \"client-ca.pem\"\n{caller}\
             admin_server_ca = \"admin-ca.pem\"\nadmin_certificate = \"{role}.pem\"\n\
             admin_key = \"{role}-key.pem\"\n",
            list(Listener::Client),
            list(Listener::Admin),
            topology.aws_endpoint_of(region)?,
        )?;

        let stand_ins = topology.stand_ins_of(region);
        if !stand_ins.is_empty() {
            writeln!(text, "stand_ins = {}", toml::Value::from(stand_ins))?;
        }
    }
    Ok(text)
}
