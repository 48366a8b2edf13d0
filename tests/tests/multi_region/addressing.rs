//! gRPC and `kmsctl` address a region at its stand-in, and both trails mark a forwarded call.

use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::calls::{SETTLED, any_kms, create_key, encrypt, kmsctl_json, reported};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, let_kmsctl_fall_back, pair_as_stand_ins, promote};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_proto::kms::v1::DescribeKeyRequest;
use serde_json::{Value, json};
use std::fs;
use std::process::{Command, Output};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tonic::{Code, Status};

/// Two regions that stand in for each other, and a third that completes the council.
struct Regions {
    cluster: TestCluster,
    caller: Credentials,
    /// The id of a protected key of [`LOST`], where it has the alias `alias/app`.
    key: String,
}

impl Regions {
    async fn start() -> anyhow::Result<Self> {
        let cluster = TestCluster::make("addressing", &[LOST, SUCCESSOR, THIRD], 1, |_| ()).await?;
        pair_as_stand_ins(&cluster)?;
        for region in [LOST, SUCCESSOR] {
            append_config(&cluster, &NodeName::new(region, 1), "forward_plaintexts = true")?;
        }
        cluster.bring_up().await?;

        let regions = Self {
            caller: signer(cluster.create_administrator(ACCOUNT).await?),
            key: create_key(&mut any_kms(&cluster, LOST)?, false).await?,
            cluster,
        };
        regions.eventually("council form", "").await?;

        // The same alias names another key at the stand-in.
        let other = create_key(&mut any_kms(&regions.cluster, SUCCESSOR)?, false).await?;
        regions.succeeds(&format!("aliases create alias/app {}", regions.key), "")?;
        regions.succeeds(&format!("-c {SUCCESSOR} aliases create alias/app {other}"), "")?;
        Ok(regions)
    }

    async fn protect(&self) -> anyhow::Result<()> {
        for region in [LOST, SUCCESSOR] {
            self.eventually(&format!("-c {region} accounts protect {ACCOUNT}"), "")
                .await?;
        }
        self.eventually(
            &format!("-c {SUCCESSOR} --for-region {LOST} keys describe alias/app"),
            &self.arn(),
        )
        .await?;
        self.eventually(
            "-o json keys describe alias/app",
            r#""OutageProtection": "protected""#,
        )
        .await
    }

    /// Creates a grant, which waits for the stand-in, and returns its id.
    async fn create_grant(&self) -> anyhow::Result<String> {
        let request = json!({
            "KeyId": self.key,
            "GranteePrincipal": format!("arn:aws:iam::{ACCOUNT}:root"),
            "Operations": ["Decrypt"],
        });
        let client = AwsClient::new(&self.cluster, LOST, 0)?;
        let created = client.kms(&self.caller, "CreateGrant", &request).await?;
        let id = created["GrantId"].as_str().with_context(|| created.to_string())?;
        Ok(id.to_owned())
    }

    fn arn(&self) -> String {
        format!("arn:aws:kms:{LOST}:{ACCOUNT}:key/{}", self.key)
    }

    fn kmsctl(&self, line: &str) -> anyhow::Result<Output> {
        let mut command = Command::new(&self.cluster.binaries().kmsctl);
        command
            .env_clear()
            .env("KMSCTL_CONFIG", self.cluster.kmsctl_config())
            .env("AWS_ACCESS_KEY_ID", self.caller.access_key_id())
            .env("AWS_SECRET_ACCESS_KEY", self.caller.secret_access_key())
            .current_dir(self.cluster.folder());
        Ok(command.args(line.split(' ')).output()?)
    }

    /// Runs a command that must end with `status`, and print `text` to either stream.
    fn exits(&self, line: &str, status: i32, text: &str) -> anyhow::Result<()> {
        let output = self.kmsctl(line)?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            output.status.code() == Some(status) && printed.contains(text),
            "{line}: expected status {status} and {text:?}, but got {}: {printed}",
            output.status
        );
        Ok(())
    }

    fn succeeds(&self, line: &str, text: &str) -> anyhow::Result<()> {
        self.exits(line, 0, text)
    }

    async fn eventually(&self, line: &str, text: &str) -> anyhow::Result<()> {
        until(line, SETTLED, || async { self.succeeds(line, text) }).await
    }

    /// Returns the ARN of `alias/app` from a gRPC call to the stand-in that addresses `region`.
    async fn describe_for(&self, region: &str) -> anyhow::Result<Result<String, Status>> {
        let mut request = tonic::Request::new(DescribeKeyRequest {
            key_id: "alias/app".to_owned(),
            ..Default::default()
        });
        request.metadata_mut().insert("concord-region", region.parse()?);
        let response = any_kms(&self.cluster, SUCCESSOR)?.describe_key(request).await;
        Ok(response.map(|response| response.into_inner().key_metadata.unwrap_or_default().arn))
    }

    /// Adds a context for [`LOST`] that signs its calls and sends them to `url`.
    fn add_signed_context(&self, name: &str, url: &str) -> anyhow::Result<()> {
        let path = self.cluster.kmsctl_config();
        let context = format!(
            "\n[contexts.{name}]\nendpoints = ['https://localhost:1']\nserver_ca = 'unused'\n\
             http_endpoint = '{url}'\nregion = '{LOST}'\nstand_ins = ['{SUCCESSOR}']\n"
        );
        Ok(fs::write(&path, fs::read_to_string(&path)? + &context)?)
    }
}

const UNAVAILABLE: i32 = 6;
const USAGE: i32 = 2;

/// Returns the outcomes of the calls of `operation` in a region's trail, oldest first.
fn records(cluster: &Cluster, region: &str, operation: &str) -> anyhow::Result<Vec<Value>> {
    let path = cluster.folder().join(format!("{region}-{operation}.jsonl"));
    cluster.kmsctl(&[
        "-c",
        region,
        "audit",
        "export",
        "--out",
        &path.display().to_string(),
    ])?;

    let mut records = Vec::new();
    for line in fs::read_to_string(path)?.lines() {
        let record: Value = serde_json::from_str(line)?;
        if record["eventName"] == operation && record["eventType"] == "AwsApiCall" {
            records.push(record);
        }
    }
    Ok(records)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn kmsctl_disables_a_key_while_its_region_is_down() -> anyhow::Result<()> {
    let regions = Regions::start().await?;
    check_forwarded_calls(&regions).await?;
    regions.protect().await?;
    check_metadata(&regions).await?;
    let grant = regions.create_grant().await?;

    // A context that is missing from the file is no obstacle.
    let_kmsctl_fall_back(&regions.cluster, &["removed", SUCCESSOR])?;
    regions.succeeds("keys list", &regions.key)?;
    regions.cluster.kill(&NodeName::new(LOST, 1))?;

    check_calls_that_stay(&regions).await?;
    regions.succeeds(&format!("grants revoke {} {grant}", regions.key), "")?;
    check_fallback(&regions).await?;

    until("the failover", SETTLED, || async {
        promote(&regions.cluster, LOST, SUCCESSOR)
    })
    .await?;
    regions
        .eventually(&format!("keys enable {}", regions.key), "is enabled")
        .await?;
    regions.succeeds("keys describe alias/app", "Enabled")?;
    regions.succeeds("keys create", &format!("arn:aws:kms:{LOST}:"))?;
    regions.succeeds("keys list", &regions.key)?;
    regions.cluster.passed();
    Ok(())
}

/// The key is not protected yet, so the stand-in must forward every call.
async fn check_forwarded_calls(regions: &Regions) -> anyhow::Result<()> {
    let cluster = &regions.cluster;
    let client = AwsClient::new(cluster, SUCCESSOR, 0)?.signing_for(LOST);
    let call = async |operation: &str, request: Value| client.kms(&regions.caller, operation, &request).await;

    let encrypted = until("a forwarded call", SETTLED, || async {
        let response = call("Encrypt", json!({"KeyId": regions.key, "Plaintext": "eA=="})).await?;
        ensure!(response["CiphertextBlob"].is_string(), "{response}");
        Ok(response)
    })
    .await?;
    let decrypted = call("Decrypt", json!({"CiphertextBlob": encrypted["CiphertextBlob"]})).await?;
    assert_eq!(decrypted["Plaintext"], "eA==", "{decrypted}");
    call("EnableKey", json!({"KeyId": regions.key})).await?;
    call(
        "GenerateDataKey",
        json!({"KeyId": "alias/absent", "NumberOfBytes": 16}),
    )
    .await?;

    for (operation, error) in [
        ("Decrypt", Value::Null),
        ("EnableKey", Value::Null),
        ("GenerateDataKey", json!("NotFoundException")),
    ] {
        let sent = records(cluster, SUCCESSOR, operation)?;
        let received = records(cluster, LOST, operation)?;
        let ([sent], [received]) = (&sent[..], &received[..]) else {
            anyhow::bail!("expected one {operation} in each trail: {sent:?} and {received:?}");
        };

        assert_eq!(sent["additionalEventData"]["forwardedTo"], LOST, "{sent}");
        assert_eq!(
            received["additionalEventData"]["forwardedBy"], SUCCESSOR,
            "{received}"
        );
        assert_eq!(sent["requestID"], received["requestID"]);
        assert_eq!(sent["errorCode"], error, "{sent}");
        assert_eq!(received["errorCode"], error, "{received}");
        assert_eq!(sent["readOnly"], true, "{sent}");
    }

    // A call that the stand-in could have forwarded, but has served, keeps its own record.
    call("GenerateRandom", json!({"NumberOfBytes": 1})).await?;
    let served = records(cluster, SUCCESSOR, "GenerateRandom")?;
    assert_eq!(served.len(), 1, "{served:?}");
    assert!(
        served[0]["additionalEventData"]["forwardedTo"].is_null(),
        "{served:?}"
    );
    Ok(())
}

async fn check_metadata(regions: &Regions) -> anyhow::Result<()> {
    assert_eq!(regions.describe_for(LOST).await??, regions.arn());
    assert!(regions.describe_for(SUCCESSOR).await??.contains(SUCCESSOR));

    for (region, code, text) in [
        (THIRD, Code::FailedPrecondition, "does not stand in"),
        ("two words", Code::InvalidArgument, "concord-region"),
    ] {
        let status = regions.describe_for(region).await?.unwrap_err();
        assert!(
            status.code() == code && status.message().contains(text),
            "{status:?}"
        );
    }
    Ok(())
}

/// None of these commands may disable the key, or create one at the stand-in.
async fn check_calls_that_stay(regions: &Regions) -> anyhow::Result<()> {
    let cluster = &regions.cluster;
    let disable = format!("keys disable {}", regions.key);
    let node = cluster.address(&NodeName::new(LOST, 1), Endpoint::Client);
    let unreachable = format!("cannot reach any node of context {LOST}");

    for line in [
        format!("--endpoint {node} {disable}").as_str(),
        "accounts list",
        "iam ListUsers",
    ] {
        regions.exits(line, UNAVAILABLE, &unreachable)?;
    }
    for command in ["accounts list", "iam ListUsers"] {
        regions.exits(
            &format!("-c {SUCCESSOR} --for-region {LOST} {command}"),
            USAGE,
            "only to key commands",
        )?;
    }
    regions.exits("keys create", UNAVAILABLE, "does not serve CreateKey")?;
    regions.exits("-o json keys list", UNAVAILABLE, "unknown context removed")?;
    regions.exits(
        &format!("--invocation-id again {disable}"),
        UNAVAILABLE,
        "was not asked",
    )?;

    // This server receives each request, and closes the connection without a response.
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    regions.add_signed_context("silent", &format!("http://{}", listener.local_addr()?))?;
    let server = tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let _ = socket.read(&mut [0; 64]).await;
        }
    });
    let advice = format!("--context {SUCCESSOR} --for-region {LOST}");
    regions.exits(&format!("-c silent --timeout 2s {disable}"), UNAVAILABLE, &advice)?;
    server.abort();

    regions.succeeds("keys describe alias/app", "Enabled")?;
    let own_keys = kmsctl_json(cluster, SUCCESSOR, &["keys", "list"])?;
    assert_eq!(
        own_keys["Keys"].as_array().context("no keys")?.len(),
        1,
        "{own_keys}"
    );
    Ok(())
}

async fn check_fallback(regions: &Regions) -> anyhow::Result<()> {
    let cluster = &regions.cluster;
    let arn = regions.arn();
    fs::write(
        cluster.folder().join("items.jsonl"),
        "{\"Plaintext\": \"eA==\"}\n",
    )?;
    regions.succeeds("batch encrypt alias/app --in items.jsonl", "CiphertextBlob")?;

    let port = cluster.port(&NodeName::new(LOST, 1), Endpoint::Http);
    regions.add_signed_context("signed", &format!("http://127.0.0.1:{port}"))?;
    regions.succeeds("-c signed keys describe alias/app", &arn)?;

    regions.succeeds(&format!("keys disable {arn}"), &format!("{SUCCESSOR} stands in"))?;
    regions.succeeds("keys describe alias/app", "Disabled")?;
    encrypt(&mut any_kms(cluster, SUCCESSOR)?, "alias/app", b"x").await?;

    let disables = records(cluster, SUCCESSOR, "DisableKey")?;
    assert_eq!(disables.len(), 1, "{disables:?}");
    assert_eq!(disables[0]["additionalEventData"]["addressedRegion"], LOST);
    reported(cluster, "standing_in", LOST).await?;

    regions.exits(&format!("keys enable {arn}"), UNAVAILABLE, "before a failover")
}
