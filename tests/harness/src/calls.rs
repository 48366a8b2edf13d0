//! The calls that most tests make, through gRPC and `kmsctl`.

use crate::aws_profiles::AwsCredentials;
use crate::client::{Kms, exception};
use crate::cluster::Cluster;
use crate::ledger::{CALL_WITHIN, within};
use crate::names::NodeName;
use crate::test_cluster::TestCluster;
use crate::wait::until;
use anyhow::Context;
use kms_proto::admin::v1::RegionStatusResponse;
use kms_proto::kms::v1::{
    CreateKeyRequest, DescribeKeyRequest, EncryptRequest, GetKeyRotationStatusRequest, KeyMetadata,
    ReplicateKeyRequest,
};
use serde_json::Value;
use std::time::Duration;

pub const CALL: Duration = CALL_WITHIN;
pub const SETTLED: Duration = Duration::from_secs(60);

/// Starts three nodes whose timeouts are so long that a busy machine causes no election.
pub async fn start_with_stable_leader(test: &str, region: &str) -> anyhow::Result<TestCluster> {
    const TIMING: &str =
        "[consensus]\nheartbeat_ms = 1000\nelection_ms_min = 20000\nelection_ms_max = 30000\n";
    let cluster = TestCluster::make(test, &[region], 3, |_| ()).await?;
    for node in cluster.nodes() {
        let path = cluster.node(&node).config();
        std::fs::write(
            &path,
            std::fs::read_to_string(&path)?.replace("[consensus]\n", TIMING),
        )?;
    }
    cluster.bring_up().await?;
    Ok(cluster)
}

/// Returns a client of a region's first running node.
pub fn any_kms(cluster: &Cluster, region: &str) -> anyhow::Result<Kms> {
    let running = cluster
        .nodes_of(region)
        .into_iter()
        .find(|node| cluster.node(node).running().is_some());
    cluster.kms(&running.with_context(|| format!("no node of {region} is running"))?)
}

/// Creates a symmetric key and returns its id.
pub async fn create_key(kms: &mut Kms, multi_region: bool) -> anyhow::Result<String> {
    let request = CreateKeyRequest {
        multi_region: Some(multi_region),
        ..Default::default()
    };
    let response = kms.create_key(within(request, CALL)).await?.into_inner();
    Ok(response
        .key_metadata
        .context("CreateKey returned no metadata")?
        .key_id)
}

pub async fn describe(kms: &mut Kms, key_id: &str) -> anyhow::Result<KeyMetadata> {
    let request = DescribeKeyRequest {
        key_id: key_id.to_owned(),
        ..Default::default()
    };
    let response = kms.describe_key(within(request, CALL)).await?.into_inner();
    response.key_metadata.context("DescribeKey returned no metadata")
}

/// Fails unless DescribeKey reports that the key does not exist. A timeout does not count.
pub async fn ensure_deleted(kms: &mut Kms, key_id: &str) -> anyhow::Result<()> {
    let error = describe(kms, key_id)
        .await
        .err()
        .context("the key still exists")?;
    let is_not_found = error.downcast_ref().map(exception).as_deref() == Some("NotFoundException");
    anyhow::ensure!(is_not_found, "{error:#}");
    Ok(())
}

pub async fn encrypt(kms: &mut Kms, key_id: &str, plaintext: &[u8]) -> anyhow::Result<Vec<u8>> {
    let request = EncryptRequest {
        key_id: key_id.to_owned(),
        plaintext: plaintext.to_vec(),
        ..Default::default()
    };
    Ok(kms
        .encrypt(within(request, CALL))
        .await?
        .into_inner()
        .ciphertext_blob)
}

/// Sets the request id, by which a node recognizes a retry.
pub fn with_id<T>(mut request: tonic::Request<T>, id: &str) -> tonic::Request<T> {
    request
        .metadata_mut()
        .insert("amz-sdk-invocation-id", id.parse().unwrap());
    request
}

/// Sends a change that another region must confirm. Like an SDK, it retries a timeout with the same request id.
pub async fn confirmed<Request: Clone, Response, Calling>(
    kms: &Kms,
    request: Request,
    call: impl Fn(Kms, tonic::Request<Request>) -> Calling,
) -> anyhow::Result<Response>
where
    Calling: Future<Output = Result<tonic::Response<Response>, tonic::Status>>,
{
    let id = format!("{:x}", rand::random::<u128>());
    let response = until("the change to be confirmed", SETTLED, || async {
        match call(kms.clone(), with_id(within(request.clone(), CALL), &id)).await {
            Err(status) if exception(&status) == "DependencyTimeoutException" => Err(status.into()),
            response => Ok(response),
        }
    });
    Ok(response.await??.into_inner())
}

/// Replicates a key and waits until the replica is Enabled.
pub async fn replicate(cluster: &Cluster, from: &str, to: &str, key_id: &str) -> anyhow::Result<()> {
    create_replica(cluster, from, to, key_id).await?;
    enabled(cluster, to, key_id).await
}

/// Calls ReplicateKey until the other region has confirmed the replica.
pub async fn create_replica(cluster: &Cluster, from: &str, to: &str, key_id: &str) -> anyhow::Result<()> {
    let request = ReplicateKeyRequest {
        key_id: key_id.to_owned(),
        replica_region: to.to_owned(),
        ..Default::default()
    };
    let response = confirmed(&any_kms(cluster, from)?, request, |mut kms, request| async move {
        kms.replicate_key(request).await
    })
    .await?;
    let shown = response
        .replica_key_metadata
        .context("ReplicateKey returned no metadata")?;
    anyhow::ensure!(
        shown.key_state == "Creating" && !shown.enabled,
        "a new replica is Creating: {shown:?}"
    );
    Ok(())
}

/// Sets a primary's rotation period, and waits until the node `replica` in another region reports it.
pub async fn rotation_reaches(
    cluster: &Cluster,
    primary: &str,
    replica: &NodeName,
    key_id: &str,
    days: i32,
) -> anyhow::Result<()> {
    let period = days.to_string();
    cluster.kmsctl(&[
        "--context",
        primary,
        "rotation",
        "enable",
        key_id,
        "--days",
        &period,
    ])?;
    until("the replica to rotate like its primary", SETTLED, || async {
        let request = GetKeyRotationStatusRequest {
            key_id: key_id.to_owned(),
        };
        let mut kms = cluster.kms(replica)?;
        let status = kms.get_key_rotation_status(within(request, CALL)).await?;
        let shown = status.into_inner().rotation_period_in_days;
        anyhow::ensure!(shown == Some(days), "every {shown:?} days");
        Ok(())
    })
    .await
}

/// Waits until a key is Enabled in a region.
pub async fn enabled(cluster: &Cluster, region: &str, key_id: &str) -> anyhow::Result<()> {
    until(
        &format!("{key_id} to be Enabled in {region}"),
        SETTLED,
        || async {
            let key = describe(&mut any_kms(cluster, region)?, key_id).await?;
            anyhow::ensure!(key.key_state == "Enabled", "it is {}", key.key_state);
            Ok(())
        },
    )
    .await
}

/// Waits until all running nodes of a region have the same log index and state hash, and returns both.
pub async fn same_state_hash(cluster: &Cluster, region: &str) -> anyhow::Result<(u64, String)> {
    cluster.same_state_hash(region, SETTLED).await
}

pub async fn status(cluster: &Cluster, node: &NodeName) -> anyhow::Result<RegionStatusResponse> {
    until(&format!("{node} to report its status"), SETTLED, || {
        cluster.status(node)
    })
    .await
}

/// Returns the lines of a node's log that contain `text`.
pub fn log_lines(cluster: &Cluster, node: &NodeName, text: &str) -> anyhow::Result<Vec<String>> {
    let log = std::fs::read(cluster.node(node).log())?;
    let log = String::from_utf8_lossy(&log);
    Ok(log
        .lines()
        .filter(|line| line.contains(text))
        .map(str::to_owned)
        .collect())
}

/// Runs `kmsctl` against a region and parses its JSON output.
pub fn kmsctl_json(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    let command = [&["--context", region, "--output", "json"], arguments].concat();
    Ok(serde_json::from_str(&cluster.kmsctl(&command)?)?)
}

/// Runs `kmsctl iam` against a region and parses its output.
pub fn iam(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    let command = [&["--context", region, "iam"], arguments].concat();
    Ok(serde_json::from_str(&cluster.kmsctl(&command)?)?)
}

/// Creates an IAM user without permissions, and returns a new access key for it.
pub fn new_user(cluster: &Cluster, region: &str, name: &str) -> anyhow::Result<AwsCredentials> {
    let name = format!("UserName={name}");
    iam(cluster, region, &["CreateUser", &name])?;
    let created = iam(cluster, region, &["CreateAccessKey", &name])?;
    let text = |member: &str| created["AccessKey"][member].as_str().unwrap().to_owned();
    Ok(AwsCredentials {
        access_key_id: text("AccessKeyId"),
        secret_access_key: text("SecretAccessKey"),
    })
}

/// Waits until `kmsctl status` reports a problem whose summary contains `words`, and returns the report.
pub async fn reported(cluster: &Cluster, code: &str, words: &str) -> anyhow::Result<Value> {
    until(code, SETTLED, || async {
        let mut command = std::process::Command::new(&cluster.binaries().kmsctl);
        command
            .arg("--config")
            .arg(cluster.kmsctl_config())
            .args(["status", "--output", "json"]);
        let report: Value = serde_json::from_slice(&command.output()?.stdout)?;
        let is_expected =
            |problem: &Value| problem["Code"] == code && problem["Summary"].to_string().contains(words);
        anyhow::ensure!(
            report["Problems"]
                .as_array()
                .into_iter()
                .flatten()
                .any(is_expected),
            "{report:#}"
        );
        Ok(report)
    })
    .await
}
