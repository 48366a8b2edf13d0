//! Acts as further operators, viewers and auditors.

use crate::aws_profiles::AwsCredentials;
use crate::calls::SETTLED;
use crate::certificates::{CertificateFiles, Subject};
use crate::client::Credentials;
use crate::cluster::{ACCOUNT, Cluster, Endpoint};
use crate::names::NodeName;
use crate::wait::until;
use anyhow::Context;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;
use tonic::transport::Channel;

/// The holder of a certificate from the admin CA, who has no caller certificate.
pub struct Person<'a> {
    cluster: &'a Cluster,
    files: CertificateFiles,
    /// The person's kmsctl.toml.
    pub config: PathBuf,
}

impl<'a> Person<'a> {
    pub fn new(cluster: &'a Cluster, role: &str, name: &str) -> anyhow::Result<Self> {
        let subject = Subject {
            dns: "localhost",
            uri: format!("spiffe://{}/{role}/{name}", cluster.plan().cluster),
            valid_for: Duration::from_secs(86_400),
        };
        let folder = cluster.folder().join("people").join(name);
        cluster.authority("admin")?.issue(&folder, name, &subject)?;
        let text = std::fs::read_to_string(cluster.kmsctl_config())?
            .replace("callers/operator", &format!("people/{name}/{name}"));
        let lines: Vec<&str> = text
            .lines()
            .filter(|line| !line.contains("callers/administrator"))
            .collect();
        let config = cluster.folder().join(format!("{name}.toml"));
        std::fs::write(&config, lines.join("\n"))?;
        Ok(Self {
            cluster,
            files: CertificateFiles::in_folder(&folder, name),
            config,
        })
    }

    pub fn channel(&self, node: &NodeName) -> anyhow::Result<Channel> {
        let credentials = Credentials {
            identity: Some((&self.files.certificate, &self.files.key)),
            server_ca: &self.cluster.admin_ca(),
            server_name: "localhost",
        };
        credentials.lazy_channel(&self.cluster.address(node, Endpoint::Admin))
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.cluster.binaries().kmsctl);
        command
            .env("KMSCTL_CONFIG", &self.config)
            .env_remove("KMSCTL_CONTEXT")
            .env("AWS_SHARED_CREDENTIALS_FILE", access_key_file(self.cluster))
            .env_remove("AWS_ACCESS_KEY_ID")
            .env_remove("AWS_SECRET_ACCESS_KEY")
            .env_remove("AWS_PROFILE");
        command
    }

    pub fn kmsctl(&self, line: &str) -> anyhow::Result<Output> {
        Ok(self
            .command()
            .arg("--timeout=30s")
            .args(line.split_whitespace())
            .output()?)
    }

    /// Runs a `kmsctl` command that must succeed, and returns its output.
    pub fn run(&self, line: &str) -> anyhow::Result<String> {
        let output = self.kmsctl(line)?;
        anyhow::ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a `kmsctl` command that must fail with `exit_code` and mention `cause`, and returns its error.
    pub fn fail(&self, line: &str, exit_code: i32, cause: &str) -> anyhow::Result<String> {
        let output = self.kmsctl(line)?;
        let error = String::from_utf8(output.stderr)?;
        anyhow::ensure!(
            output.status.code() == Some(exit_code) && error.contains(cause),
            "{line}: expected status {exit_code} and {cause:?}, but got {}: {error}",
            output.status
        );
        Ok(error)
    }
}

/// Makes a node require approvals from its next start.
pub fn require_approvals(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let path = cluster.node(node).config();
    let text = std::fs::read_to_string(&path)?;
    Ok(std::fs::write(
        path,
        text.replace("[admin]\n", "[admin]\napprovals = true\n"),
    )?)
}

/// Restarts all nodes with approvals, which later nodes then also require. From now on, [documented
/// commands](crate::documented_commands) run with operators' own folders and an access key, and get their approvals.
pub async fn enable_approvals(cluster: &Cluster) -> anyhow::Result<()> {
    enable_approvals_with(cluster, cluster.create_administrator(ACCOUNT).await?).await
}

/// Like [`enable_approvals`], with the given access key.
pub async fn enable_approvals_with(cluster: &Cluster, credentials: AwsCredentials) -> anyhow::Result<()> {
    let text = format!(
        "[default]\naws_access_key_id = {}\naws_secret_access_key = {}\n",
        credentials.access_key_id, credentials.secret_access_key
    );
    std::fs::write(access_key_file(cluster), text)?;
    std::fs::set_permissions(access_key_file(cluster), PermissionsExt::from_mode(0o600))?;
    cluster.kill_all(&cluster.nodes())?;
    for node in cluster.nodes() {
        require_approvals(cluster, &node)?;
    }
    cluster.start_all()?;
    for region in cluster.regions() {
        cluster.region_ready(region).await?;
    }
    until("the regions to reach each other", SETTLED, || async {
        for region in cluster.regions() {
            let peers = cluster
                .status(&cluster.leader(region).await?)
                .await?
                .health
                .unwrap_or_default()
                .peers;
            anyhow::ensure!(
                peers
                    .iter()
                    .all(|peer| peer.problem.is_none() && peer.last_heard_ms.is_some()),
                "{peers:?}"
            );
        }
        Ok(())
    })
    .await
}

/// The operators' AWS credentials, which exist only after [`enable_approvals`].
pub(crate) fn access_key_file(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("operators.credentials")
}

/// Makes a new node require approvals if [`enable_approvals`] was called.
pub(crate) fn follow_approvals(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    if access_key_file(cluster).exists() {
        require_approvals(cluster, node)
    } else {
        Ok(())
    }
}

/// Issues a certificate for the second operator that [`two_operators`] needs.
pub fn add_operator(cluster: &Cluster) -> anyhow::Result<()> {
    let subject = crate::certificates::Subject {
        dns: "localhost",
        uri: format!("spiffe://{}/operator/olga", cluster.plan().cluster),
        valid_for: Duration::from_secs(86_400),
    };
    let folder = cluster.folder().join("callers");
    cluster.authority("admin")?.issue(&folder, "olga", &subject)?;
    Ok(())
}

/// Switches the `kmsctl` configuration to this operator's certificate.
pub fn become_operator(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let config = std::fs::read_to_string(cluster.kmsctl_config())?;
    let present = config
        .lines()
        .find_map(|line| line.strip_prefix("admin_certificate = "))
        .context("an operator's certificate")?;
    let present = std::path::Path::new(present.trim_matches('"')).file_stem();
    let present = present.and_then(|name| name.to_str()).context("it has a name")?;
    let config = config
        .replace(&format!("/{present}.pem"), &format!("/{name}.pem"))
        .replace(&format!("/{present}-key.pem"), &format!("/{name}-key.pem"));
    Ok(std::fs::write(cluster.kmsctl_config(), config)?)
}

/// Runs a command with `--break-glass`: one operator requests it and another approves it.
pub fn two_operators(cluster: &Cluster, region: &str, command: &[&str]) -> anyhow::Result<Value> {
    let run = |glass: &[&str]| -> anyhow::Result<Value> {
        let all = [
            &["--context", region, "--output", "json"],
            command,
            &["--yes"],
            glass,
        ]
        .concat();
        Ok(serde_json::from_str(&cluster.kmsctl(&all)?)?)
    };
    become_operator(cluster, "operator")?;
    let requested = run(&["--break-glass"])?;
    let approval = requested["Approval"].as_str().context("an approval")?;
    let alone = run(&["--break-glass", approval]).unwrap_err().to_string();
    assert!(alone.contains("operator requested this approval"), "{alone}");
    become_operator(cluster, "olga")?;
    let result = run(&["--break-glass", approval]);
    become_operator(cluster, "operator").and(result)
}
