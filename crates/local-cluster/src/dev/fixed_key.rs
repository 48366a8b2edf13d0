//! An access key with a known id and secret, for Compose files and CI jobs.
//!
//! No API of a running node accepts a chosen secret. The key is therefore written into the stopped node's log
//! by the hidden command `kmsd install-dev-key`, which works in development mode only.

use crate::cluster::Cluster;
use crate::names::NodeName;
use anyhow::Context;
use std::process::Stdio;
use tokio::io::AsyncWriteExt;

/// The access key id in AWS's documentation, which `--fixed-credentials` uses.
pub const EXAMPLE_ACCESS_KEY_ID: &str = "AKIAIOSFODNN7EXAMPLE";

/// The secret in AWS's documentation, which `--fixed-credentials` uses.
pub const EXAMPLE_SECRET_ACCESS_KEY: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

/// An access key in AWS's format. It belongs to the user `developer`, who administers the account.
pub struct FixedAccessKey {
    pub(super) id: String,
    pub(super) secret: String,
}

/// Whether `id` has the form of an access key id with this prefix.
pub(super) fn is_access_key_id(id: &str, prefix: &str) -> bool {
    let is_base32 = |byte| matches!(byte, b'A'..=b'Z' | b'2'..=b'7');
    id.strip_prefix(prefix)
        .is_some_and(|rest| rest.len() == 16 && rest.bytes().all(is_base32))
}

impl FixedAccessKey {
    /// Validates an id and a secret.
    ///
    /// # Errors
    /// If either is not in AWS's format. The error never contains the secret.
    pub fn new(id: &str, secret: &str) -> anyhow::Result<Self> {
        anyhow::ensure!(
            is_access_key_id(id, "AKIA"),
            "the access key id {id:?} must be AKIA and 16 characters of A-Z and 2-7, such as {EXAMPLE_ACCESS_KEY_ID}"
        );
        anyhow::ensure!(
            secret.len() == 40
                && secret
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(&byte)),
            "the secret access key must be 40 characters of A-Z, a-z, 0-9, + and /. `openssl rand -base64 30` \
             generates one"
        );
        Ok(Self {
            id: id.to_owned(),
            secret: secret.to_owned(),
        })
    }

    /// Adds the key to the data of the stopped node in the account's home region, unless it is there already.
    pub(super) async fn install(&self, cluster: &Cluster, home: &NodeName) -> anyhow::Result<()> {
        let mut child = tokio::process::Command::new(&cluster.binaries().kmsd)
            .args(["install-dev-key", "--access-key-id", &self.id, "--principal"])
            .arg(format!("arn:aws:iam::{}:user/developer", cluster.plan().account))
            .arg("--config")
            .arg(cluster.node(home).config())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut stdin = child
            .stdin
            .take()
            .context("the child process has no standard input")?;
        stdin.write_all(self.secret.as_bytes()).await?;
        drop(stdin);
        let output = child.wait_with_output().await?;
        anyhow::ensure!(
            output.status.success(),
            "cannot install access key {}: {}",
            self.id,
            String::from_utf8_lossy(&output.stderr)
                .trim()
                .trim_start_matches("error: ")
        );
        Ok(())
    }

    /// Waits until the restarted node serves and every region knows the key.
    pub(super) async fn wait_until_replicated(&self, cluster: &Cluster) -> anyhow::Result<()> {
        for region in cluster.regions() {
            cluster.region_ready(region).await?;
        }
        cluster
            .wait_for_access_key(&cluster.plan().account, &self.id)
            .await
    }
}
