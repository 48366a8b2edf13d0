//! A real kube-apiserver with its etcd, on loopback. There is no kubelet, scheduler or controller manager.

use crate::certificates::{Authority, Subject, VALID_FOR};
use crate::files::{private_folder, write_private};
use crate::ports::PortBlock;
use crate::programs;
use crate::summary::skipped;
use anyhow::{Context, ensure};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use std::fs::OpenOptions;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};

/// The environment variable that names the folder with kube-apiserver, etcd, kubectl and related programs.
const PROGRAMS: &str = "CONCORD_KUBERNETES";

/// An API server starts in about 5 seconds on an idle machine, and much more slowly beside a compiler.
const READY_WITHIN: Duration = Duration::from_secs(180);
const READY_POLL: Duration = Duration::from_millis(500);
const COMMAND_WITHIN: Duration = Duration::from_secs(60);

/// Returns the path of a program in `CONCORD_KUBERNETES`. If it is missing, reports `topic` as skipped.
pub fn program_or_skip(topic: &str, name: &str) -> Option<PathBuf> {
    let found = program(name);
    found.inspect_err(|error| skipped(topic, &error.to_string())).ok()
}

/// Returns whether an [`ApiServer`] can be started. If not, reports `topic` as skipped.
pub fn is_installed_or_skip(topic: &str) -> bool {
    ["kube-apiserver", "etcd", "etcdctl", "kubectl"]
        .iter()
        .all(|name| program_or_skip(topic, name).is_some())
}

fn program(name: &str) -> anyhow::Result<PathBuf> {
    let folder = std::env::var_os(PROGRAMS).with_context(|| format!("{PROGRAMS} is not set"))?;
    let path = Path::new(&folder).join(name);
    ensure!(path.is_file(), "{PROGRAMS} has no {name}");
    Ok(path)
}

/// A running API server with RBAC and the default admission plugins. Dropping it kills both processes.
///
/// Its folder holds `kube-apiserver.log`, `etcd.log`, `ca.pem`, `kubeconfig`, and the administrator's token
/// in `tokens.csv`.
#[derive(Debug)]
pub struct ApiServer {
    folder: PathBuf,
    server: Child,
    _etcd: Child,
    ports: PortBlock,
}

impl ApiServer {
    /// Starts etcd and an API server with additional `arguments` in `folder`, and waits until it is ready.
    ///
    /// # Errors
    /// Fails if a program is missing, or the server exits or does not become ready.
    pub async fn start(folder: &Path, arguments: &[&str]) -> anyhow::Result<Self> {
        let ports = PortBlock::take()?;
        private_folder(folder)?;
        write_credentials(folder, ports.base())?;
        let (client, peer) = (etcd_url(&ports), format!("http://127.0.0.1:{}", ports.base() + 2));
        let etcd_flags = format!(
            "--data-dir etcd --unsafe-no-fsync --listen-client-urls {client} \
             --advertise-client-urls {client} --listen-peer-urls {peer} \
             --initial-advertise-peer-urls {peer} --initial-cluster default={peer}"
        );
        let mut started = Self {
            _etcd: spawn(folder, "etcd", &etcd_flags, &[])?,
            server: spawn_server(folder, &ports, arguments)?,
            folder: folder.to_owned(),
            ports,
        };
        started.wait_until_ready().await?;
        Ok(started)
    }

    /// Kills the API server, starts it with additional `arguments`, and waits until it is ready. etcd keeps
    /// running.
    ///
    /// # Errors
    /// Fails if the server exits or does not become ready.
    pub async fn restart(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        self.server.kill().await?;
        self.server = spawn_server(&self.folder, &self.ports, arguments)?;
        self.wait_until_ready().await
    }

    /// The port of the API. Its certificates are valid for `127.0.0.1`, which it advertises, and for
    /// `localhost`, which is the host of its service account issuer.
    pub fn port(&self) -> u16 {
        self.ports.base()
    }

    /// The kubeconfig file of a cluster administrator.
    pub fn kubeconfig(&self) -> PathBuf {
        self.folder.join("kubeconfig")
    }

    /// The client URL of etcd, which needs no credentials.
    pub fn etcd_url(&self) -> String {
        etcd_url(&self.ports)
    }

    /// Builds a command for a program in `CONCORD_KUBERNETES`, such as `kubectl`, `helm` or `etcdctl`, that
    /// acts as this cluster's administrator. Its home is the server's folder.
    ///
    /// # Errors
    /// Fails if the program is missing.
    pub fn command(&self, name: &str) -> anyhow::Result<Command> {
        let mut command = programs::command(program(name)?);
        command
            .env_clear()
            .env("HOME", &self.folder)
            .env("KUBECONFIG", self.kubeconfig())
            .env("ETCDCTL_ENDPOINTS", self.etcd_url());
        Ok(command)
    }

    /// Runs `kubectl` and returns its standard output.
    ///
    /// # Errors
    /// Fails if `kubectl` does. The error includes its output.
    pub async fn kubectl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let what = format!("kubectl {}", arguments.join(" "));
        let done = programs::run(&what, self.command("kubectl")?.args(arguments), COMMAND_WITHIN).await?;
        Ok(done.output)
    }

    /// Returns the bytes that etcd stores under `key`, such as `/registry/secrets/default/NAME`.
    ///
    /// # Errors
    /// Fails if there is no such key.
    pub async fn stored_value(&self, key: &str) -> anyhow::Result<Vec<u8>> {
        let mut command = self.command("etcdctl")?;
        command.args(["get", key, "--write-out", "json"]);
        let done = programs::run("etcdctl get", &mut command, COMMAND_WITHIN).await?;
        let response: serde_json::Value = serde_json::from_str(&done.output)?;
        let value = response["kvs"][0]["value"].as_str();
        Ok(STANDARD.decode(value.with_context(|| format!("etcd has no key {key}"))?)?)
    }

    async fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + READY_WITHIN;
        let log = self.folder.join("kube-apiserver.log");
        loop {
            tokio::time::sleep(READY_POLL).await;
            if let Some(status) = self.server.try_wait()? {
                anyhow::bail!("kube-apiserver exited ({status}): see {}", log.display());
            }
            let Err(error) = self.check_ready().await else {
                return Ok(());
            };
            if Instant::now() > deadline {
                return Err(error.context(format!("kube-apiserver is not ready: see {}", log.display())));
            }
        }
    }

    async fn check_ready(&self) -> anyhow::Result<()> {
        // Connecting costs far less processor time than starting kubectl.
        TcpStream::connect(("127.0.0.1", self.port()))?;
        self.kubectl(&["get", "--raw", "/readyz"]).await?;
        // A controller creates this namespace, possibly after the server has become ready.
        self.kubectl(&["get", "--raw", "/api/v1/namespaces/default"])
            .await?;
        Ok(())
    }
}

fn etcd_url(ports: &PortBlock) -> String {
    format!("http://127.0.0.1:{}", ports.base() + 1)
}

fn spawn_server(folder: &Path, ports: &PortBlock, arguments: &[&str]) -> anyhow::Result<Child> {
    let (port, etcd) = (ports.base(), etcd_url(ports));
    let flags = format!(
        "--etcd-servers {etcd} --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port {port} \
         --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24 --tls-cert-file address.pem \
         --tls-private-key-file address-key.pem --tls-sni-cert-key name.pem,name-key.pem \
         --token-auth-file tokens.csv --authorization-mode RBAC \
         --service-account-issuer https://localhost:{port} --service-account-key-file service-accounts.key \
         --service-account-signing-key-file service-accounts.key"
    );
    spawn(folder, "kube-apiserver", &flags, arguments)
}

/// Starts a server in `folder`, where it also logs.
fn spawn(folder: &Path, name: &str, flags: &str, arguments: &[&str]) -> anyhow::Result<Child> {
    let log = folder.join(format!("{name}.log"));
    let log = OpenOptions::new().create(true).append(true).open(log)?;
    let mut command = programs::command(program(name)?);
    command
        .env_clear()
        .args(flags.split_whitespace())
        .args(arguments)
        .current_dir(folder);
    let child = command.stdout(log.try_clone()?).stderr(log).spawn();
    child.with_context(|| format!("cannot start {name}"))
}

/// Writes the server's certificates and signing key, and the administrator's token and kubeconfig.
fn write_credentials(folder: &Path, port: u16) -> anyhow::Result<()> {
    let authority = Authority::open_or_create(folder, "kubernetes", "Tests")?;
    for (name, dns) in [("address", "127.0.0.1"), ("name", "localhost")] {
        let subject = Subject {
            dns,
            uri: "spiffe://kubernetes/api-server".to_owned(),
            valid_for: VALID_FOR,
        };
        authority.issue(folder, name, &subject)?;
    }
    let ca = folder.join("ca.pem");
    std::fs::copy(authority.certificate(), &ca)?;

    let key = KeyPair::generate(KeySize::Rsa2048).and_then(|key| key.as_der());
    let key = STANDARD.encode(key.ok().context("cannot generate an RSA key")?.as_ref());
    let key = format!("-----BEGIN PRIVATE KEY-----\n{key}\n-----END PRIVATE KEY-----\n");
    write_private(&folder.join("service-accounts.key"), key.as_bytes())?;

    let token = format!("{:032x}", rand::random::<u128>());
    let tokens = format!("{token},admin,admin,system:masters\n");
    write_private(&folder.join("tokens.csv"), tokens.as_bytes())?;
    let cluster = json!({"server": format!("https://127.0.0.1:{port}"), "certificate-authority": ca});
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    });
    write_private(&folder.join("kubeconfig"), kubeconfig.to_string().as_bytes())
}
