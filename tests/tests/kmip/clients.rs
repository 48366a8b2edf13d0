//! Runs the recipes of `docs/guides/kmip.md` with real clients. The scripts are in `interop/kmip_clients`.

use super::{REGION, start};
use anyhow::Context;
use kms_harness::cluster::Cluster;
use kms_harness::kmip::{add_client, port, script};
use kms_harness::ports::PortBlock;
use kms_harness::programs;
use kms_harness::summary::skipped;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

pub(super) const PYTHON: &str = "CONCORD_PYTHON";
/// Names a Python that has Barbican and PyMongo.
pub(super) const KMIP_PYTHON: &str = "CONCORD_KMIP_PYTHON";
const SCRIPT_WITHIN: Duration = Duration::from_secs(600);

/// Returns whether all these variables are set, and otherwise reports a skip.
pub(super) fn has_tools(test: &str, variables: &[&str]) -> bool {
    let missing = variables.iter().find(|name| std::env::var_os(name).is_none());
    if let Some(name) = missing {
        skipped(
            &format!("KMIP, {test}"),
            &format!("{name} is not set; scripts/install-test-tools sets it"),
        );
    }
    missing.is_none()
}

/// The folder and the ports of a client of the first node.
pub(super) struct Scripts {
    pub(super) folder: PathBuf,
    python: String,
    port: u16,
    spare_ports: PortBlock,
}

impl Scripts {
    pub(super) fn new(cluster: &Cluster, python_variable: &str) -> anyhow::Result<Self> {
        let files = add_client(cluster, "orders", "orders")?;
        let folder = cluster.folder().join("kmip-client");
        fs::create_dir(&folder)?;
        fs::copy(cluster.client_ca(), folder.join("kmip-ca.pem"))?;
        fs::copy(files.certificate, folder.join("kmip.pem"))?;
        fs::copy(files.key, folder.join("kmip-key.pem"))?;
        Ok(Self {
            folder,
            python: std::env::var(python_variable)?,
            port: port(cluster, &cluster.nodes_of(REGION)[0]),
            spare_ports: PortBlock::take()?,
        })
    }

    /// Runs a script, and returns its standard error.
    pub(super) async fn run(&self, name: &str, arguments: &[String]) -> anyhow::Result<String> {
        let mut command = script(&self.python, name);
        command
            .args(arguments)
            .current_dir(&self.folder)
            .env("HOME", &self.folder)
            .env("KMIP_PORT", self.port.to_string())
            .env("SPARE_PORT", self.spare_ports.base().to_string());
        Ok(programs::run(name, &mut command, SCRIPT_WITHIN).await?.errors)
    }
}

/// Runs a client's script against one node. The first variable names the Python.
async fn run_recipe(client: &str, variables: &[&str]) -> anyhow::Result<()> {
    if !has_tools(client, variables) {
        return Ok(());
    }
    let cluster = start(client, &[REGION], 1).await?;
    Scripts::new(&cluster, variables[0])?
        .run(&format!("{client}_calls.py"), &[])
        .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pykmip_manages_objects_in_every_version() -> anyhow::Result<()> {
    run_recipe("pykmip", &[PYTHON]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongodb_encrypts_fields_with_and_without_delegation() -> anyhow::Result<()> {
    run_recipe("mongodb", &[KMIP_PYTHON, "CONCORD_MONGODB"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn barbican_stores_reads_and_deletes_secrets() -> anyhow::Result<()> {
    run_recipe("barbican", &[KMIP_PYTHON]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn ceph_gateway_stores_and_reads_an_encrypted_object() -> anyhow::Result<()> {
    run_recipe("ceph", &[PYTHON, "CONCORD_CEPH"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn openbao_unseals_itself_after_a_restart() -> anyhow::Result<()> {
    if !has_tools("openbao", &[PYTHON, "CONCORD_OPENBAO"]) {
        return Ok(());
    }
    let cluster = start("openbao", &[REGION], 1).await?;
    let scripts = Scripts::new(&cluster, PYTHON)?;

    let created = cluster.kmsctl(&["kmip", "create", "orders", "openbao"])?;
    let id = created.split_whitespace().find(|word| word.starts_with("mrk-"));
    let id = id.with_context(|| format!("no identifier in: {created}"))?;
    scripts.run("openbao_calls.py", &[id.to_owned()]).await?;
    cluster.passed();
    Ok(())
}
