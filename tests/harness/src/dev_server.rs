//! Runs `kmsd dev`.

use crate::calls::SETTLED;
use crate::ports::PortBlock;
use crate::test_cluster::binaries;
use crate::wait::until;
use anyhow::Context;
use aws_credential_types::Credentials;
use aws_sdk_kms::Client;
use aws_sdk_kms::config::{BehaviorVersion, Config, Region};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

/// A running `kmsd dev`, which is killed on drop.
pub struct Dev {
    pub child: Child,
    pub exports: Vec<(String, String)>,
}

impl Dev {
    pub fn start(ports: &PortBlock, arguments: &[&str]) -> anyhow::Result<Self> {
        Self::start_with(ports, arguments, Stdio::inherit())
    }

    pub fn start_with(ports: &PortBlock, arguments: &[&str], stderr: Stdio) -> anyhow::Result<Self> {
        Self::start_by(Command::new(binaries()?.kmsd).stderr(stderr), ports, arguments)
    }

    /// Starts the server and collects its variables until it reports that it is ready.
    pub fn start_by(kmsd: &mut Command, ports: &PortBlock, arguments: &[&str]) -> anyhow::Result<Self> {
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

    pub fn value(&self, name: &str) -> anyhow::Result<&str> {
        let found = self.exports.iter().find(|(known, _)| known == name);
        found
            .map(|(_, value)| value.as_str())
            .with_context(|| format!("{name} was not printed"))
    }

    pub fn client(&self) -> anyhow::Result<Client> {
        self.client_of(self.value("AWS_REGION")?, self.value("AWS_ENDPOINT_URL_KMS")?)
    }

    pub fn client_of(&self, region: &str, endpoint: &str) -> anyhow::Result<Client> {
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
    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.signal(Signal::SIGTERM)?;
        self.wait_for_exit().await
    }

    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill(Pid::from_raw(i32::try_from(self.child.id())?), signal)?)
    }

    /// Waits until the endpoint is closed and the process has exited.
    pub async fn wait_for_exit(&mut self) -> anyhow::Result<()> {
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
