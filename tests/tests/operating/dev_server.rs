//! `kmsd dev`: one program and one command, for people who want to try it or to test their own programs.

use anyhow::Context;
use aws_credential_types::Credentials;
use aws_sdk_kms::Client;
use aws_sdk_kms::config::{BehaviorVersion, Config, Region};
use aws_sdk_kms::primitives::Blob;
use kms_tests::ports::PortBlock;
use kms_tests::scratch::Scratch;
use kms_tests::summary::figure;
use kms_tests::test_cluster::binaries;
use kms_tests::wait::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// With all other tests' load on two processors; alone it takes a part of a second.
const READY_WITHIN: Duration = Duration::from_secs(20);
const ENDED_WITHIN: Duration = Duration::from_secs(20);

/// A running `kmsd dev`, which is ended with this value.
struct Dev {
    child: Child,
    exports: Vec<(String, String)>,
}

impl Dev {
    fn start(ports: &PortBlock, arguments: &[&str]) -> anyhow::Result<Self> {
        let mut child = Command::new(binaries()?.kmsd)
            .args(["dev", "--port-base", &ports.base().to_string()])
            .args(arguments)
            .stdout(Stdio::piped())
            .spawn()?;
        let lines = BufReader::new(child.stdout.take().context("it has an output")?).lines();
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
            .with_context(|| format!("{name} is not told"))
    }

    fn client(&self) -> anyhow::Result<Client> {
        let (id, secret) = (
            self.value("AWS_ACCESS_KEY_ID")?,
            self.value("AWS_SECRET_ACCESS_KEY")?,
        );
        let config = Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new(self.value("AWS_REGION")?.to_owned()))
            .endpoint_url(self.value("AWS_ENDPOINT_URL_KMS")?)
            .credentials_provider(Credentials::from_keys(id, secret, None))
            .http_client(aws_smithy_http_client::Builder::new().build_http());
        Ok(Client::from_conf(config.build()))
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill(Pid::from_raw(i32::try_from(self.child.id())?), signal)?)
    }

    /// Whether nothing is left that listens.
    async fn all_is_gone(&mut self) -> anyhow::Result<()> {
        let address = self.value("AWS_ENDPOINT_URL_KMS")?.replace("http://", "");
        until("its nodes to end", ENDED_WITHIN, || async {
            anyhow::ensure!(TcpStream::connect(&address).is_err(), "{address} is listened to");
            Ok(())
        })
        .await?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // It may have ended already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_serves_aws_clients_and_leaves_nothing_behind() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let began = Instant::now();
    let mut dev = Dev::start(&ports, &[])?;
    let kms = dev.client()?;
    let made = kms.create_key().send().await?;
    let took = began.elapsed();
    figure("kmsd dev", &format!("first key after {took:?}"));
    assert!(took < READY_WITHIN, "{took:?}");
    let key = made.key_metadata().context("metadata")?.key_id();
    let sealed = kms
        .encrypt()
        .key_id(key)
        .plaintext(Blob::new("a test"))
        .send()
        .await?;
    let sealed = sealed.ciphertext_blob().context("a ciphertext")?.clone();
    let opened = kms.decrypt().ciphertext_blob(sealed).send().await?;
    assert_eq!(opened.plaintext().map(AsRef::as_ref), Some(&b"a test"[..]));
    let folder = format!("/dev/shm/concord-kms-dev-{}", dev.child.id());
    dev.signal(Signal::SIGTERM)?;
    dev.all_is_gone().await?;
    assert!(!Path::new(&folder).exists(), "{folder} is left");

    // Killed, it leaves its folder; the next one removes it.
    let mut killed = Dev::start(&ports, &[])?;
    let left = format!("/dev/shm/concord-kms-dev-{}", killed.child.id());
    killed.signal(Signal::SIGKILL)?;
    killed.all_is_gone().await?;
    let was_in_memory = Path::new(&left).exists();
    let mut dev = Dev::start(&ports, &[])?;
    assert!(!Path::new(&left).exists(), "{left} is left");
    assert!(
        was_in_memory || !Path::new("/dev/shm").exists(),
        "{left} was not there"
    );

    // A second one on the same ports says why it does not serve.
    let second = Command::new(binaries()?.kmsd)
        .args(["dev", "--port-base", &ports.base().to_string()])
        .output()?;
    let reason = String::from_utf8_lossy(&second.stderr);
    assert!(!second.status.success() && reason.contains("in use"), "{reason}");
    dev.signal(Signal::SIGTERM)?;
    dev.all_is_gone().await
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_folder_keys_stay_even_if_it_is_killed() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev")?;
    let folder = scratch.path().join("keys");
    let place = [
        "--folder",
        folder.to_str().context("a path")?,
        "--regions",
        "us-east-1,eu-west-1",
    ];
    let mut dev = Dev::start(&ports, &place)?;
    let made = dev.client()?.create_key().multi_region(true).send().await?;
    let key = made.key_metadata().context("metadata")?.key_id().to_owned();
    let replicated = dev
        .client()?
        .replicate_key()
        .key_id(&key)
        .replica_region("eu-west-1");
    replicated.send().await?;
    dev.signal(Signal::SIGKILL)?;
    dev.all_is_gone().await?;
    // As if they had ended while nobody used it: all certificates are made again.
    std::fs::remove_file(folder.join("callers/administrator.pem"))?;
    let mut dev = Dev::start(&ports, &place)?;
    let known = dev.client()?.describe_key().key_id(&key).send().await?;
    assert_eq!(known.key_metadata().map(|m| m.key_id()), Some(key.as_str()));
    dev.signal(Signal::SIGINT)?;
    dev.all_is_gone().await?;
    scratch.passed();
    Ok(())
}
