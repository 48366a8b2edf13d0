//! Two SoftHSM tokens and a connected key store in the first region of a local cluster.
//!
//! ```text
//! DIR/hsm/password           the key store's password, which is the PIN of both tokens
//! DIR/hsm/officer-pin        the security officer's PIN of both tokens
//! DIR/hsm/<name>/            softhsm2.conf, and tokens/ with the token's files
//! DIR/ca/hsm-ca.pem          the trust anchor
//! ```

use crate::client::within;
use crate::cluster::{ACCOUNT, Cluster, Endpoint};
use crate::files::{private_folder, read_text, write_private};
use crate::names::NodeName;
use crate::wait::until;
use anyhow::Context;
use kms_proto::kms::v1::{
    ConnectCustomKeyStoreRequest, CreateCustomKeyStoreRequest, CustomKeyStoresListEntry,
    DescribeCustomKeyStoresRequest, DisconnectCustomKeyStoreRequest,
};
use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The names of the HSMs, which are also the labels of their tokens.
pub const HSMS: [&str; 2] = ["hsm-a", "hsm-b"];

const CLUSTER_ID: &str = "cluster-localsofthsm";
const CALL_WITHIN: Duration = Duration::from_secs(10);
const SETTLED_WITHIN: Duration = Duration::from_secs(90);

/// Returns the path of SoftHSM's PKCS#11 module, if it is installed.
pub fn softhsm_module() -> Option<PathBuf> {
    let folders = ["/usr/lib/softhsm", "/usr/lib64/pkcs11", "/usr/local/lib/softhsm"];
    folders
        .iter()
        .map(|folder| Path::new(folder).join("libsofthsm2.so"))
        .find(|path| path.is_file())
}

/// Like [`softhsm_module`], but explains how to install it.
///
/// # Errors
/// If SoftHSM is not installed.
pub fn require_softhsm() -> anyhow::Result<PathBuf> {
    softhsm_module().context("--hsm needs SoftHSM: install the package softhsm2 (Debian) or softhsm (Fedora)")
}

impl Cluster {
    /// Returns whether [`Self::add_hsms`] has completed.
    pub fn has_hsms(&self) -> bool {
        self.hsm_path("prepared").exists()
    }

    fn hsm_path(&self, name: &str) -> PathBuf {
        self.folder().join("hsm").join(name)
    }

    fn hsm_nodes(&self) -> Vec<NodeName> {
        self.regions()
            .first()
            .map(|region| self.nodes_of(region))
            .unwrap_or_default()
    }

    /// Creates and prepares the tokens, and adds them to the configuration of the first region's nodes. It
    /// stops the nodes whose configuration it changes. Safe to repeat.
    ///
    /// # Errors
    /// If SoftHSM is missing, a file cannot be written, or a token cannot be prepared.
    pub fn add_hsms(&self) -> anyhow::Result<()> {
        if self.has_hsms() {
            return Ok(());
        }

        let module = require_softhsm()?;
        private_folder(&self.hsm_path(""))?;
        let password = self.hsm_path("password");
        let officer_pin = self.hsm_path("officer-pin");
        let pins = [
            read_or_generate_pin(&officer_pin)?,
            read_or_generate_pin(&password)?,
        ];
        let entry = self.create_tokens(&module, &pins)?;

        let nodes = self.hsm_nodes();
        for node in &nodes {
            let path = self.node(node).config();
            let config = read_text(&path)?;
            if !config.contains(CLUSTER_ID) {
                self.stop(node)?;
                write_private(&path, (config + &entry).as_bytes())?;
            }
        }

        let mut prepare = Command::new(&self.binaries().kmsd);
        prepare.args(["hsm", "prepare", "--new", "--config"]);
        prepare.arg(
            self.node(nodes.first().context("the cluster has no node")?)
                .config(),
        );
        prepare
            .arg("--password-file")
            .arg(password)
            .arg("--officer-pin-file")
            .arg(officer_pin);
        run("kmsd hsm prepare", &mut prepare)?;
        write_private(&self.hsm_path("prepared"), b"")
    }

    /// Creates a token for each HSM, and returns their `[[hsm_clusters]]` entry for a node's configuration.
    fn create_tokens(&self, module: &Path, pins: &[String; 2]) -> anyhow::Result<String> {
        let quote = |path: &Path| serde_json::json!(path.to_string_lossy());
        let mut entry = format!(
            "\n[[hsm_clusters]]\nid = \"{CLUSTER_ID}\"\naccounts = [\"{ACCOUNT}\"]\ntrust_anchor = {}\n\
             gcm_iv = \"caller\"\n",
            quote(self.authority("hsm")?.certificate())
        );

        for name in HSMS {
            let settings = create_token(&self.hsm_path(name), name, module, pins)?;
            entry += &format!(
                "\n[[hsm_clusters.members]]\nname = \"{name}\"\nmodule = {}\ntoken_label = \"{name}\"\n\
                 environment = {{ SOFTHSM2_CONF = {} }}\n",
                quote(module),
                quote(&settings)
            );
        }
        Ok(entry)
    }

    /// Starts both HSMs, creates and connects the key store if necessary, and returns its id once every node
    /// has both HSMs in service.
    ///
    /// # Errors
    /// If a request is rejected, or the store does not connect in time.
    pub async fn connect_key_store(&self) -> anyhow::Result<String> {
        for name in HSMS {
            self.start_hsm(name)?;
        }
        let nodes = self.hsm_nodes();
        let node = nodes.first().context("the cluster has no node")?;

        let mut kms = self.kms(node)?;
        if self.key_store(node).await?.is_none() {
            let request = CreateCustomKeyStoreRequest {
                custom_key_store_name: "local-hsms".to_owned(),
                cloud_hsm_cluster_id: Some(CLUSTER_ID.to_owned()),
                trust_anchor_certificate: Some(read_text(self.authority("hsm")?.certificate())?),
                key_store_password: Some(read_text(&self.hsm_path("password"))?),
                ..Default::default()
            };
            kms.create_custom_key_store(within(request, CALL_WITHIN)).await?;
        }

        let describe = || async {
            self.key_store(node)
                .await?
                .context("the key store has disappeared")
        };
        let store = describe().await?;
        let id = || store.custom_key_store_id.clone();
        if store.connection_state == "FAILED" {
            let request = DisconnectCustomKeyStoreRequest {
                custom_key_store_id: id(),
            };
            kms.disconnect_custom_key_store(within(request, CALL_WITHIN))
                .await?;
        }
        if !store.connection_state.starts_with("CONNECT") {
            let request = ConnectCustomKeyStoreRequest {
                custom_key_store_id: id(),
            };
            kms.connect_custom_key_store(within(request, CALL_WITHIN)).await?;
        }

        let settled = until("the key store to connect", SETTLED_WITHIN, || async {
            let store = describe().await?;
            anyhow::ensure!(store.connection_state != "CONNECTING", "it is still connecting");
            Ok(store)
        })
        .await?;
        anyhow::ensure!(
            settled.connection_state == "CONNECTED",
            "the key store is {}: {}",
            settled.connection_state,
            settled.connection_error_detail()
        );

        for name in HSMS {
            self.wait_for_hsm(name, true).await?;
        }
        Ok(id())
    }

    async fn key_store(&self, node: &NodeName) -> anyhow::Result<Option<CustomKeyStoresListEntry>> {
        let request = within(DescribeCustomKeyStoresRequest::default(), CALL_WITHIN);
        let stores = self
            .kms(node)?
            .describe_custom_key_stores(request)
            .await?
            .into_inner();
        Ok(stores
            .custom_key_stores
            .into_iter()
            .find(|store| store.cloud_hsm_cluster_id() == CLUSTER_ID))
    }

    /// Makes an HSM's token disappear, by moving its files aside.
    ///
    /// # Errors
    /// If there is no such HSM, or its files cannot be moved.
    pub fn stop_hsm(&self, name: &str) -> anyhow::Result<()> {
        let (tokens, stopped) = self.token_folders(name)?;
        if !stopped.exists() {
            fs::rename(&tokens, stopped)?;
        }
        private_folder(&tokens)
    }

    /// Undoes [`Self::stop_hsm`].
    ///
    /// # Errors
    /// If there is no such HSM, or its files cannot be moved.
    pub fn start_hsm(&self, name: &str) -> anyhow::Result<()> {
        let (tokens, stopped) = self.token_folders(name)?;
        if stopped.exists() {
            fs::rename(stopped, tokens)?;
        }
        Ok(())
    }

    fn token_folders(&self, name: &str) -> anyhow::Result<(PathBuf, PathBuf)> {
        anyhow::ensure!(
            self.has_hsms(),
            "the cluster has no HSMs: run `scripts/local-cluster up --hsm`"
        );
        anyhow::ensure!(
            HSMS.contains(&name),
            "there is no HSM {name}; choose {}",
            HSMS.join(" or ")
        );
        let folder = self.hsm_path(name);
        Ok((folder.join("tokens"), folder.join("tokens.stopped")))
    }

    /// Waits until every running node of the first region reports an HSM as in service, or as out of service.
    ///
    /// # Errors
    /// If a node does not report that in time.
    pub async fn wait_for_hsm(&self, name: &str, up: bool) -> anyhow::Result<()> {
        let member = format!("member=\"{name}\"");
        let value = format!(" {}", u8::from(up));
        let is_match = |line: &str| line.starts_with("kms_hsm_up{") && line.contains(&member);
        for node in self
            .hsm_nodes()
            .iter()
            .filter(|node| self.node(node).running().is_some())
        {
            let goal = format!("{node} to report kms_hsm_up{value} for {name}");
            until(&goal, SETTLED_WITHIN, || async {
                let metrics = self.read_metrics(node).await?;
                let lines: Vec<&str> = metrics.lines().filter(|line| is_match(line)).collect();
                let is_reached = !lines.is_empty() && lines.iter().all(|line| line.ends_with(&value));
                anyhow::ensure!(
                    is_reached,
                    "it reports {lines:?}; see {}",
                    self.node(node).log().display()
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    async fn read_metrics(&self, node: &NodeName) -> anyhow::Result<String> {
        let address = ("127.0.0.1", self.port(node, Endpoint::Metrics));
        let mut stream = tokio::net::TcpStream::connect(address).await?;
        stream
            .write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .await?;
        let mut response = String::new();
        tokio::time::timeout(CALL_WITHIN, stream.read_to_string(&mut response)).await??;
        Ok(response)
    }
}

fn read_or_generate_pin(path: &Path) -> anyhow::Result<String> {
    if !path.exists() {
        let mut random = [0; 16];
        fs::File::open("/dev/urandom")?.read_exact(&mut random)?;
        write_private(path, format!("{:032x}", u128::from_be_bytes(random)).as_bytes())?;
    }
    read_text(path)
}

/// Creates an empty token, and returns the path of its settings. `pins` are the officer's and the user's.
fn create_token(folder: &Path, label: &str, module: &Path, pins: &[String; 2]) -> anyhow::Result<PathBuf> {
    let tokens = folder.join("tokens");
    let settings = folder.join("softhsm2.conf");
    private_folder(&tokens)?;
    let text = format!("directories.tokendir = {}\nlog.level = ERROR\n", tokens.display());
    write_private(&settings, text.as_bytes())?;
    if fs::read_dir(&tokens)?.next().is_none() {
        // The tool reads PINs only from a terminal or from its arguments, which every user can see.
        let terminal = nix::pty::openpty(None, None).context("cannot open a pseudo-terminal")?;
        let mut keyboard = fs::File::from(terminal.master);
        for pin in pins {
            writeln!(keyboard, "{pin}\n{pin}")?;
        }
        let mut command = Command::new("softhsm2-util");
        command
            .args(["--init-token", "--free", "--label", label, "--module"])
            .arg(module)
            .stdin(terminal.slave)
            .env("SOFTHSM2_CONF", &settings);
        run("softhsm2-util", &mut command)?;
    }
    Ok(settings)
}

fn run(what: &str, command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().with_context(|| format!("cannot run {what}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(
        output.status.success(),
        "{what} failed ({}): {}",
        output.status,
        errors.trim()
    );
    Ok(())
}
