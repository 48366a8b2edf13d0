//! Runs three Vault nodes with integrated Raft storage and the Transit engine, on the loopback address.

use crate::bench::http::plain::{request_json, send_each};
use crate::bench::operations::CALLERS;
use anyhow::Context;
use bytes::Bytes;
use kms_harness::certificates::CertificateFiles;
use kms_harness::files::{private_folder, write_private};
use kms_harness::ports::PortBlock;
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The name of the Transit key.
pub(super) const KEY: &str = "bench";

const NODES: u16 = 3;
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Finds `vault` in the folder that `CONCORD_PROGRAMS` names, or else in `PATH`.
///
/// # Errors
/// Fails with instructions if Vault is not installed.
pub fn find_program() -> anyhow::Result<PathBuf> {
    let lists = ["CONCORD_PROGRAMS", "PATH"].map(|name| std::env::var_os(name).unwrap_or_default());
    let folders = lists.iter().flat_map(std::env::split_paths);
    let mut candidates = folders.map(|folder| folder.join("vault"));
    let program = candidates.find(|path| path.is_file()).context(
        "there is no vault in CONCORD_PROGRAMS or PATH; run scripts/install-test-tools, or \
         `micromamba install --channel conda-forge vault=2.0.1`",
    )?;
    // Each node runs in a folder of its own.
    Ok(std::path::absolute(program)?)
}

/// Serializes a request to Vault's API. A `null` body is omitted.
pub(super) fn serialize(method: &str, path: &str, token: &str, body: &Value) -> Bytes {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    format!(
        "{method} /v1/{path} HTTP/1.1\r\nhost: 127.0.0.1\r\nx-vault-token: {token}\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
    .into()
}

/// A running Vault cluster whose first node is active. Dropping this kills the nodes.
pub(super) struct VaultCluster {
    nodes: Vec<Child>,
    folder: PathBuf,
    root_token: String,
    ports: PortBlock,
}

impl VaultCluster {
    /// Starts the nodes in `folder`, and waits until all of them vote. With `tls`, each also has an HTTPS listener.
    pub(super) async fn start(
        program: &Path,
        folder: PathBuf,
        tls: Option<&CertificateFiles>,
    ) -> anyhow::Result<Self> {
        let mut vault = Self {
            nodes: Vec::new(),
            folder,
            root_token: String::new(),
            ports: PortBlock::take()?,
        };
        for node in 0..NODES {
            let child = vault.spawn(program, node, tls)?;
            vault.nodes.push(child);
        }
        for node in 0..NODES {
            let status = || vault.call(node, "GET", "sys/seal-status", Value::Null);
            until("Vault to listen", READY_WITHIN, status).await?;
        }
        let shares = json!({"secret_shares": 1, "secret_threshold": 1});
        let secrets = vault.post("sys/init", shares).await?;
        vault.root_token = text(&secrets, "/root_token")?;
        vault.form(json!({"key": text(&secrets, "/keys/0")?})).await?;
        Ok(vault)
    }

    fn spawn(&self, program: &Path, node: u16, tls: Option<&CertificateFiles>) -> anyhow::Result<Child> {
        let folder = self.folder.join(format!("node-{node}"));
        private_folder(&folder.join("data"))?;

        let mut text = configuration(node, self.port(node));
        if let Some(files) = tls {
            text += &tls_listener(self.tls_port(node), files);
        }
        write_private(&folder.join("vault.hcl"), text.as_bytes())?;

        let log = File::create(folder.join("vault.log"))?;
        Command::new(program)
            .args(["server", "-config", "vault.hcl"])
            .current_dir(&folder)
            // No setting, proxy or credential of the user may reach these nodes.
            .env_clear()
            .env("HOME", &folder)
            .env("CHECKPOINT_DISABLE", "1")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))
    }

    /// Unseals the first node and joins the others to it.
    async fn form(&self, unseal: Value) -> anyhow::Result<()> {
        self.post("sys/unseal", unseal.clone()).await?;
        until("Vault to become active", READY_WITHIN, || self.check_active()).await?;
        // By default, a new node votes only after ten seconds.
        let promptly = || {
            let settings = json!({"server_stabilization_time": "1s"});
            self.post("sys/storage/raft/autopilot/configuration", settings)
        };
        until("Vault to accept its configuration", READY_WITHIN, promptly).await?;
        for node in 1..NODES {
            let leader = json!({"leader_api_addr": format!("http://127.0.0.1:{}", self.active_port())});
            self.call(node, "POST", "sys/storage/raft/join", leader).await?;
            self.call(node, "POST", "sys/unseal", unseal.clone()).await?;
        }
        until("all Vault nodes to vote", READY_WITHIN, || async {
            let members = self.get("sys/storage/raft/configuration").await?;
            let servers = members["data"]["config"]["servers"]
                .as_array()
                .into_iter()
                .flatten();
            let voters = servers.filter(|server| server["voter"] == true).count();
            anyhow::ensure!(voters == usize::from(NODES), "voters: {voters}");
            Ok(())
        })
        .await
    }

    /// Mounts Transit and creates [`KEY`]. Returns a service token whose policy allows only the measured
    /// operations.
    pub(super) async fn enable_transit(&self) -> anyhow::Result<String> {
        self.post("sys/mounts/transit", json!({"type": "transit"}))
            .await?;
        self.post(&format!("transit/keys/{KEY}"), json!({})).await?;
        let policy = ["encrypt", "decrypt", "datakey/plaintext", "keys"]
            .map(|path| format!("path \"transit/{path}/*\" {{ capabilities = [\"update\"] }}\n"))
            .concat();
        self.post("sys/policies/acl/bench", json!({"policy": policy}))
            .await?;
        let token = json!({"policies": ["bench"], "no_parent": true});
        text(
            &self.post("auth/token/create", token).await?,
            "/auth/client_token",
        )
    }

    /// Creates Transit keys that derive a key from each request's context.
    pub(super) async fn create_derived_keys(&self, names: &[String]) -> anyhow::Result<()> {
        let settings = json!({"derived": true});
        let request = |name: &String| {
            serialize(
                "POST",
                &format!("transit/keys/{name}"),
                &self.root_token,
                &settings,
            )
        };
        let requests: Vec<Bytes> = names.iter().map(request).collect();
        send_each(self.active_port(), None, &requests, CALLERS).await
    }

    /// Enables a file audit device with its default settings. No request may be in flight.
    pub(super) async fn enable_audit(&self) -> anyhow::Result<()> {
        let device = json!({"type": "file", "options": {"file_path": self.audit_file()}});
        self.post("sys/audit/file", device).await.map(drop)
    }

    /// Disables the audit device. Empties its file, so that the kernel does not write that back during a
    /// later measurement.
    pub(super) async fn disable_audit(&self) -> anyhow::Result<()> {
        self.call(0, "DELETE", "sys/audit/file", Value::Null).await?;
        File::options().write(true).open(self.audit_file())?.set_len(0)?;
        Ok(())
    }

    /// Checks that the measured node is the active one. A standby node would forward every request.
    pub(super) async fn check_active(&self) -> anyhow::Result<()> {
        let leader = self.get("sys/leader").await?;
        anyhow::ensure!(leader["is_self"] == true, "Vault's first node is not active");
        Ok(())
    }

    pub(super) async fn version(&self) -> anyhow::Result<String> {
        text(&self.get("sys/seal-status").await?, "/version")
    }

    pub(super) fn active_port(&self) -> u16 {
        self.port(0)
    }

    pub(super) fn active_tls_port(&self) -> u16 {
        self.tls_port(0)
    }

    pub(super) fn pids(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().map(Child::id)
    }

    fn audit_file(&self) -> PathBuf {
        self.folder.join("audit.log")
    }

    /// The API port of a node. Its cluster port is the next one.
    fn port(&self, node: u16) -> u16 {
        self.ports.base() + 2 * node
    }

    /// The HTTPS port of a node. Vault also takes the next one.
    fn tls_port(&self, node: u16) -> u16 {
        self.port(NODES + node)
    }

    async fn get(&self, path: &str) -> anyhow::Result<Value> {
        self.call(0, "GET", path, Value::Null).await
    }

    pub(super) async fn post(&self, path: &str, body: Value) -> anyhow::Result<Value> {
        self.call(0, "POST", path, body).await
    }

    async fn call(&self, node: u16, method: &str, path: &str, body: Value) -> anyhow::Result<Value> {
        let request = serialize(method, path, &self.root_token, &body);
        let response = request_json(self.port(node), &request).await;
        response.with_context(|| format!("{method} {path} failed on Vault node {node}"))
    }
}

impl Drop for VaultCluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // The process may already have exited.
            drop(node.kill());
            drop(node.wait());
        }
    }
}

/// Returns the string at a JSON pointer.
pub(super) fn text(response: &Value, pointer: &str) -> anyhow::Result<String> {
    let found = response.pointer(pointer).and_then(Value::as_str);
    Ok(found
        .with_context(|| format!("the response has no {pointer}"))?
        .to_owned())
}

fn tls_listener(port: u16, files: &CertificateFiles) -> String {
    let certificate = files.certificate.display();
    let key = files.key.display();
    format!(
        r#"
listener "tcp" {{
  address       = "127.0.0.1:{port}"
  tls_cert_file = "{certificate}"
  tls_key_file  = "{key}"
}}
"#
    )
}

/// Returns the configuration of a node. Raft's timeouts are three times their minimum, which keeps the leader
/// in place on saturated processors. Memory is not locked, because Vault would lock its whole mapped
/// database.
fn configuration(node: u16, port: u16) -> String {
    let cluster_port = port + 1;
    format!(
        r#"api_addr      = "http://127.0.0.1:{port}"
cluster_addr  = "https://127.0.0.1:{cluster_port}"
disable_mlock = true
log_level     = "warn"

listener "tcp" {{
  address         = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_disable     = true
}}

storage "raft" {{
  path                         = "data"
  node_id                      = "node-{node}"
  performance_multiplier       = 3
  autopilot_reconcile_interval = "1s"
  autopilot_update_interval    = "1s"
}}

telemetry {{
  prometheus_retention_time = "0s"
  usage_gauge_period        = "none"
}}
"#
    )
}
