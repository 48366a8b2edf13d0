//! Rotation of the wrapping key and the root key, and destruction of deleted key material.

mod deleted_keys;
mod destruction;
mod disk_search;
mod hsm;
mod root_key;
mod wrapping_key;

use anyhow::ensure;
use aws_credential_types::Credentials;
use kms_harness::aws_client::AwsClient;
use kms_harness::calls::{CALL, SETTLED};
use kms_harness::cluster::Cluster;
use kms_harness::imports::prepare_import;
use kms_harness::ledger::within;
use kms_harness::replacement::wait_for_leader;
use kms_harness::seals::{REGION, files_in, text};
use kms_harness::wait::until;
use kms_proto::admin::v1::{GetKeyHierarchyRequest, KeyHierarchy};
use serde_json::json;
use std::path::PathBuf;

const HOUR_MS: i64 = 3_600_000;

/// Runs `kmsctl region` in `REGION`.
fn region(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    cluster.kmsctl(&[&["--context", REGION, "region"], arguments].concat())
}

/// Waits until the keys of `REGION` meet a condition, and returns them.
async fn keys_when(
    cluster: &Cluster,
    what: &str,
    condition: impl Fn(&KeyHierarchy) -> bool,
) -> anyhow::Result<KeyHierarchy> {
    until(what, SETTLED, || async {
        let mut admin = cluster.admin(&wait_for_leader(cluster, REGION).await?)?;
        let keys = admin
            .get_key_hierarchy(within(GetKeyHierarchyRequest {}, CALL))
            .await?
            .into_inner();
        ensure!(condition(&keys), "{keys:?}");
        Ok(keys)
    })
    .await
}

async fn keys(cluster: &Cluster) -> anyhow::Result<KeyHierarchy> {
    keys_when(cluster, "the region to describe its keys", |_| true).await
}

/// Moves all clocks, and waits until the region's time has followed.
async fn move_clocks(cluster: &Cluster, offset_ms: i64) -> anyhow::Result<()> {
    kms_harness::deleted_keys::move_clocks(cluster, REGION, offset_ms).await
}

/// Starts a session of the greatest length.
async fn session(cluster: &Cluster, user: &Credentials, offset_ms: i64) -> anyhow::Result<Credentials> {
    let client = AwsClient::new(cluster, REGION, offset_ms)?;
    let starting = || client.sts(Some(user), "GetSessionToken", &[("DurationSeconds", "129600")]);
    until("a session", SETTLED, starting).await
}

/// Calls ListKeys over HTTP, and fails with the response if it is an error.
async fn call_as(
    cluster: &Cluster,
    region: &str,
    caller: &Credentials,
    offset_ms: i64,
) -> anyhow::Result<()> {
    let response = AwsClient::new(cluster, region, offset_ms)?
        .kms(caller, "ListKeys", &json!({ "Limit": 1 }))
        .await?;
    ensure!(response["Keys"].is_array(), "{response}");
    Ok(())
}

async fn administrator(cluster: &Cluster) -> anyhow::Result<Credentials> {
    let created = cluster
        .create_administrator(kms_harness::cluster::ACCOUNT)
        .await?;
    Ok(Credentials::from_keys(
        created.access_key_id,
        created.secret_access_key,
        None,
    ))
}

/// Where a root key rotation writes its new shares and its new file.
struct NewSecrets {
    shares: PathBuf,
    file: PathBuf,
}

impl NewSecrets {
    fn new(cluster: &Cluster, name: &str) -> Self {
        Self {
            shares: cluster.folder().join(format!("{name}-shares")),
            file: cluster.folder().join(format!("{name}.key")),
        }
    }

    fn share_files(&self) -> anyhow::Result<Vec<PathBuf>> {
        files_in(&self.shares)
    }

    /// Runs a command of `REGION` that begins the rotation.
    fn begin(&self, cluster: &Cluster, command: &[&str]) -> anyhow::Result<String> {
        let options = [
            "--yes",
            "--shares-out",
            text(&self.shares),
            "--key-file-out",
            text(&self.file),
        ];
        cluster.kmsctl(&[&["--context", REGION], command, &options].concat())
    }

    /// Runs a command of `REGION` that presents the secrets.
    fn resume(&self, cluster: &Cluster, command: &[&str]) -> anyhow::Result<String> {
        let shares = self.share_files()?;
        let shares = ["--share-file", text(&shares[0]), "--share-file", text(&shares[2])];
        let file = ["--resume", "--key-file", text(&self.file)];
        cluster.kmsctl(&[&["--context", REGION], command, &file, &shares].concat())
    }
}

/// Waits until the audit trail has all of `events`, verifies it, and returns its changes.
async fn audited(cluster: &Cluster, events: &[&str]) -> anyhow::Result<String> {
    let found = until("the events to reach the audit trail", SETTLED, || async {
        let mut found = String::new();
        for event in events {
            let search = [
                "--context",
                REGION,
                "audit",
                "search",
                "--event",
                event,
                "--output",
                "json",
            ];
            let records = cluster.kmsctl(&search)?;
            ensure!(
                records.contains(&format!("\"{event}\"")),
                "{event} is not in {records}"
            );
            found += &records;
        }
        Ok(found)
    });
    let found = found.await?;
    cluster.kmsctl(&["--context", REGION, "audit", "verify"])?;
    Ok(found)
}
