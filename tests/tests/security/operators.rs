//! The roles of the admin API, and two-person approval.

mod approvals;
mod calls;

use crate::support::SETTLED;
use kms_proto::admin::v1::{AuditFilter, SearchAuditTrailRequest};
use kms_tests::certificates::{CertificateFiles, Subject};
use kms_tests::client::Credentials;
use kms_tests::cluster::{Cluster, Endpoint};
use kms_tests::names::NodeName;
use kms_tests::wait::until;
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;
use tonic::transport::Channel;

const US: &str = "us-east-1";

/// The holder of a certificate from the admin CA, who has no caller certificate.
pub(crate) struct Person<'a> {
    cluster: &'a Cluster,
    files: CertificateFiles,
    /// The person's kmsctl.toml.
    pub(crate) config: PathBuf,
}

impl<'a> Person<'a> {
    pub(crate) fn new(cluster: &'a Cluster, role: &str, name: &str) -> anyhow::Result<Self> {
        let subject = Subject {
            dns: "localhost",
            uri: format!("spiffe://{}/{role}/{name}", cluster.plan().cluster),
            valid_for: Duration::from_secs(86_400),
        };
        let folder = cluster.folder().join("callers");
        cluster.authority("admin")?.issue(&folder, name, &subject)?;
        let text = std::fs::read_to_string(cluster.kmsctl_config())?
            .replace("callers/operator", &format!("callers/{name}"));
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

    fn channel(&self, node: &NodeName) -> anyhow::Result<Channel> {
        let credentials = Credentials {
            identity: Some((&self.files.certificate, &self.files.key)),
            server_ca: &self.cluster.admin_ca(),
            server_name: "localhost",
        };
        credentials.lazy_channel(&self.cluster.address(node, Endpoint::Admin))
    }

    fn kmsctl(&self, line: &str) -> anyhow::Result<Output> {
        Ok(Command::new(&self.cluster.binaries().kmsctl)
            .env("KMSCTL_CONFIG", &self.config)
            .env_remove("KMSCTL_CONTEXT")
            .arg("--timeout=30s")
            .args(line.split_whitespace())
            .output()?)
    }

    /// Runs a `kmsctl` command that must succeed, and returns its output.
    fn run(&self, line: &str) -> anyhow::Result<String> {
        let output = self.kmsctl(line)?;
        anyhow::ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a `kmsctl` command that must fail with `exit_code` and mention `cause`, and returns its error.
    fn fail(&self, line: &str, exit_code: i32, cause: &str) -> anyhow::Result<String> {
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
pub(crate) fn require_approvals(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let path = cluster.node(node).config();
    let text = std::fs::read_to_string(&path)?;
    Ok(std::fs::write(
        path,
        text.replace("[admin]\n", "[admin]\napprovals = true\n"),
    )?)
}

/// Waits for an audit record of `event` in [`US`] that has each of the `values` at its JSON pointer.
async fn find_record(cluster: &Cluster, event: &str, values: &[(&str, &str)]) -> anyhow::Result<Value> {
    let what = format!("a record of {event} with {values:?}");
    Box::pin(until(&what, SETTLED, || async {
        let request = SearchAuditTrailRequest {
            filter: Some(AuditFilter {
                event_name: Some(event.to_owned()),
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut admin = cluster.admin(&NodeName::new(US, 1))?;
        let events = admin.search_audit_trail(request).await?.into_inner().events;
        for found in &events {
            let record: Value = serde_json::from_str(&found.record)?;
            if values
                .iter()
                .all(|(pointer, value)| record.pointer(pointer).and_then(Value::as_str) == Some(*value))
            {
                return Ok(record);
            }
        }
        anyhow::bail!("found only {events:?}")
    }))
    .await
}
