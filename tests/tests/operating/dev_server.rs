//! `kmsd dev` and the local cluster's demo: the ways to try Concord KMS on one machine.

mod demo;
mod emulator;
mod fixtures;
mod kmip;
mod options;

use anyhow::Context;
use aws_credential_types::Credentials;
use aws_sdk_kms::Client;
use aws_sdk_kms::config::{BehaviorVersion, Config, Region};
use aws_sdk_kms::primitives::Blob;
use kms_harness::calls::SETTLED;
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// A running `kmsd dev`, which is killed on drop.
pub(crate) struct Dev {
    child: Child,
    exports: Vec<(String, String)>,
}

impl Dev {
    pub(crate) fn start(ports: &PortBlock, arguments: &[&str]) -> anyhow::Result<Self> {
        Self::start_with(ports, arguments, Stdio::inherit())
    }

    fn start_with(ports: &PortBlock, arguments: &[&str], stderr: Stdio) -> anyhow::Result<Self> {
        Self::start_by(Command::new(binaries()?.kmsd).stderr(stderr), ports, arguments)
    }

    /// Starts the server and collects its variables until it reports that it is ready.
    fn start_by(kmsd: &mut Command, ports: &PortBlock, arguments: &[&str]) -> anyhow::Result<Self> {
        let mut child = kmsd
            .args(["dev", "--port-base", &ports.base().to_string()])
            .args(arguments)
            .stdout(Stdio::piped())
            .spawn()?;
        let lines = BufReader::new(child.stdout.take().context("no standard output")?).lines();
        let mut exports = Vec::new();
        for line in lines {
            let line = line?;
            for word in line.strip_prefix("export ").unwrap_or_default().split(' ') {
                exports.extend(word.split_once('=').map(|(n, v)| (n.to_owned(), v.to_owned())));
            }
            if line.contains("Ctrl-C") {
                break;
            }
        }
        Ok(Self { child, exports })
    }

    fn value(&self, name: &str) -> anyhow::Result<&str> {
        let found = self.exports.iter().find(|(known, _)| known == name);
        found
            .map(|(_, value)| value.as_str())
            .with_context(|| format!("{name} was not printed"))
    }

    fn client(&self) -> anyhow::Result<Client> {
        self.client_of(self.value("AWS_REGION")?, self.value("AWS_ENDPOINT_URL_KMS")?)
    }

    fn client_of(&self, region: &str, endpoint: &str) -> anyhow::Result<Client> {
        let (id, secret) = (
            self.value("AWS_ACCESS_KEY_ID")?,
            self.value("AWS_SECRET_ACCESS_KEY")?,
        );
        let config = Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new(region.to_owned()))
            .endpoint_url(endpoint)
            .credentials_provider(Credentials::from_keys(id, secret, None))
            .http_client(aws_smithy_http_client::Builder::new().build_http());
        Ok(Client::from_conf(config.build()))
    }

    /// Stops the server, and waits until its nodes have exited.
    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        self.signal(Signal::SIGTERM)?;
        self.wait_for_exit().await
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill(Pid::from_raw(i32::try_from(self.child.id())?), signal)?)
    }

    /// Waits until the endpoint is closed and the process has exited.
    async fn wait_for_exit(&mut self) -> anyhow::Result<()> {
        let address = self.value("AWS_ENDPOINT_URL_KMS")?.replace("http://", "");
        until("the nodes to exit", SETTLED, || async {
            anyhow::ensure!(
                TcpStream::connect(&address).is_err(),
                "{address} still accepts connections"
            );
            Ok(())
        })
        .await?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // The process may have exited already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_serves_aws_clients_and_cleans_up_on_exit() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut dev = Dev::start(&ports, &[])?;
    let kms = dev.client()?;
    let created = kms.create_key().send().await?;
    let key = created.key_metadata().context("metadata")?.key_id();
    let encrypted = kms
        .encrypt()
        .key_id(key)
        .plaintext(Blob::new("a test"))
        .send()
        .await?;
    let encrypted = encrypted.ciphertext_blob().context("a ciphertext")?.clone();
    let decrypted = kms.decrypt().ciphertext_blob(encrypted).send().await?;
    assert_eq!(decrypted.plaintext().map(AsRef::as_ref), Some(&b"a test"[..]));
    let folder = format!("/dev/shm/concord-kms-dev-{}", dev.child.id());
    dev.signal(Signal::SIGTERM)?;
    dev.wait_for_exit().await?;
    assert!(!Path::new(&folder).exists(), "{folder} is left");

    // A killed server leaves its folder behind, and the next server removes it.
    let mut killed = Dev::start(&ports, &[])?;
    let left = format!("/dev/shm/concord-kms-dev-{}", killed.child.id());
    killed.signal(Signal::SIGKILL)?;
    killed.wait_for_exit().await?;
    let was_in_memory = Path::new(&left).exists();
    let mut dev = Dev::start(&ports, &[])?;
    assert!(!Path::new(&left).exists(), "{left} is left");
    assert!(
        was_in_memory || !Path::new("/dev/shm").exists(),
        "{left} was not there"
    );

    // A second server on the same ports reports why it cannot start.
    let second = Command::new(binaries()?.kmsd)
        .args(["dev", "--port-base", &ports.base().to_string()])
        .output()?;
    let reason = String::from_utf8_lossy(&second.stderr);
    assert!(!second.status.success() && reason.contains("in use"), "{reason}");
    dev.signal(Signal::SIGTERM)?;
    dev.wait_for_exit().await
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_in_a_folder_survive_a_kill() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev")?;
    let folder = scratch.path().join("keys");
    let arguments = [
        "--folder",
        folder.to_str().context("a path")?,
        "--regions",
        "us-east-1,eu-west-1",
    ];
    let mut dev = Dev::start(&ports, &arguments)?;
    let created = dev.client()?.create_key().multi_region(true).send().await?;
    let key = created.key_metadata().context("metadata")?.key_id().to_owned();
    let replicated = dev
        .client()?
        .replicate_key()
        .key_id(&key)
        .replica_region("eu-west-1");
    replicated.send().await?;
    dev.signal(Signal::SIGKILL)?;
    dev.wait_for_exit().await?;
    // A missing certificate is treated like an expired one: all certificates are reissued.
    std::fs::remove_file(folder.join("callers/administrator.pem"))?;
    // In a restarted container, the recorded ids can belong to any thread or process.
    let thread = tokio::spawn(async { nix::unistd::gettid() }).await?;
    for (region, id) in [("us-east-1", thread), ("eu-west-1", Pid::this())] {
        std::fs::write(folder.join(region).join("node-1/kmsd.pid"), id.to_string())?;
    }
    let mut dev = Dev::start(&ports, &arguments)?;
    let known = dev.client()?.describe_key().key_id(&key).send().await?;
    assert_eq!(known.key_metadata().map(|m| m.key_id()), Some(key.as_str()));
    dev.signal(Signal::SIGINT)?;
    dev.wait_for_exit().await?;
    scratch.passed();
    Ok(())
}

/// A restarted container gives the server the process id that it had before.
#[tokio::test(flavor = "multi_thread")]
async fn temporary_folder_with_the_same_process_id_is_not_reused() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev-same-id")?;
    let mut shell = Command::new("sh");
    shell
        .args([
            "-c",
            r#"mkdir -p "$TMPDIR/concord-kms-dev-$$/old" && exec "$0" "$@""#,
        ])
        .arg(binaries()?.kmsd)
        .env("TMPDIR", scratch.path());
    let mut dev = Dev::start_by(&mut shell, &ports, &[])?;
    let old = format!("concord-kms-dev-{}/old", dev.child.id());
    assert!(!scratch.path().join(&old).exists(), "{old} is left");
    dev.signal(Signal::SIGTERM)?;
    dev.wait_for_exit().await?;
    scratch.passed();
    Ok(())
}
