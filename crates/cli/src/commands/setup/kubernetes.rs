//! What `kmsctl setup` checks and prints for the regions that run on Kubernetes.

use std::path::Path;

use kms_setup::topology::Topology;

use super::shell_word;
use crate::failure::{Failure, usage};

/// Checks that `--kubernetes` is given if and only if the topology has a region for it.
pub(super) fn check_option(topology: &Topology, is_given: bool) -> Result<(), Failure> {
    match (topology.kubernetes.keys().next(), is_given) {
        (Some(region), false) => Err(usage(format!(
            "the topology runs {region} on Kubernetes, so pass --kubernetes"
        ))),
        (None, true) => Err(usage(
            "--kubernetes needs a [kubernetes.REGION] section in the topology. See docs/operations/kubernetes.md",
        )),
        _ => Ok(()),
    }
}

/// Returns the commands that install each new region and update each other one.
pub(super) fn next_steps(topology: &Topology, out: &Path, written: &[String]) -> Result<String, Failure> {
    let mut text = String::new();
    for (region, section) in &topology.kubernetes {
        let folder = out.join(region);
        let namespace = &section.namespace;
        let release = topology.release_of(region).map_err(usage)?;
        let is_written = |file: &str| written.contains(&folder.join(file).display().to_string());
        let apply = |file: &str| {
            format!(
                "  kubectl apply --server-side -f {}\n",
                shell_word(&folder.join(file))
            )
        };
        let values = shell_word(&folder.join("values.yaml"));

        if is_written("secrets/bootstrap.yaml") {
            text += &format!(
                "If {region} is a new region, install it within a day:\n  kubectl create namespace {namespace}\n{}  \
                 helm install {release} CHART -n {namespace} -f {values} -f YOUR_VALUES --set bootstrap.enabled=true\n",
                apply("secrets")
            );
            continue;
        }

        let secrets = ["secrets/certificates.yaml", "secrets/root-key.yaml"];
        let mut commands: String = secrets
            .into_iter()
            .filter(|file| is_written(file))
            .map(apply)
            .collect();
        if is_written("values.yaml") {
            commands +=
                &format!("  helm upgrade {release} CHART -n {namespace} -f {values} -f YOUR_VALUES\n");
        }
        if !commands.is_empty() {
            text += &format!("Update {region}:\n{commands}");
        }
    }

    Ok(text + "docs/operations/kubernetes.md has the steps to install a region, replace a node and restore.\n")
}
