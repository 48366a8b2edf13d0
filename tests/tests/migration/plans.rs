//! Plans with the policies and key states that real AWS accounts have.

use kms_harness::calls::{SETTLED, any_kms, describe, encrypt};
use kms_harness::cluster::ACCOUNT;
use kms_harness::guide::REGIONS;
use kms_harness::programs::shell;
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::fs;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const KEY_ID: &str = "mrk-00000000000000000000000000000001";

fn allow(principals: &Value) -> Value {
    json!({ "Effect": "Allow", "Principal": { "AWS": principals }, "Action": "kms:*", "Resource": "*" })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn service_linked_role_is_left_out_with_a_warning() -> anyhow::Result<()> {
    let cluster = TestCluster::start("service-linked", &REGIONS[..1], 1).await?;
    cluster.create_administrator(ACCOUNT).await?;
    let arn = format!(
        "arn:aws:kms:{}:{ACCOUNT}:key/{}",
        REGIONS[0],
        uuid::Uuid::new_v4()
    );
    let iam = format!("arn:aws:iam::{ACCOUNT}");
    let role = format!("{iam}:role/aws-service-role/autoscaling.amazonaws.com/AWSServiceRoleForAutoScaling");

    let file = cluster.folder().join("plan.json").display().to_string();
    let apply = |other: String| {
        let key = json!({
            "Arn": arn, "KeySpec": "SYMMETRIC_DEFAULT", "KeyUsage": "ENCRYPT_DECRYPT", "Origin": "AWS_KMS",
            "Enabled": true, "Description": "", "Aliases": [], "Tags": {},
            "Policy": { "Version": "2012-10-17", "Statement": [allow(&json!(role)), allow(&json!([role, other]))] },
        });
        fs::write(&file, json!({ "Keys": [key] }).to_string())?;
        cluster.kmsctl(&["migrate", "apply", &file])
    };

    // Any other missing role may be a caller's.
    assert_fails(apply(format!("{iam}:role/app")), &["cannot be adopted"]);
    let printed = apply(format!("{iam}:root"))?;
    let warning = format!("Warning: policy statement 2: the service-linked role {role} is left out");
    assert!(
        printed.contains(&warning) && printed.contains("Adopted 1 key"),
        "{printed}"
    );

    let policy = cluster.kmsctl(&["policy", "get", &arn])?;
    assert!(
        policy.contains(":root") && !policy.contains("AWSServiceRole"),
        "{policy}"
    );
    fs::write(&file, policy)?;
    cluster.kmsctl(&["policy", "put", &arn, &file])?;
    cluster.passed();
    Ok(())
}

/// Returns the response of a source whose primary, in the first region, waits for the deletion of its replica.
fn response_of_source(region: &str, operation: &str) -> Value {
    let is_primary = region == REGIONS[0];
    match operation {
        "ListKeys" => {
            json!({ "Keys": [{ "KeyArn": format!("arn:aws:kms:{region}:{ACCOUNT}:key/{KEY_ID}") }] })
        }
        "DescribeKey" => json!({ "KeyMetadata": {
            "KeyState": if is_primary { "PendingReplicaDeletion" } else { "Enabled" },
            "Enabled": !is_primary,
            "MultiRegionConfiguration": {
                "MultiRegionKeyType": if is_primary { "PRIMARY" } else { "REPLICA" },
                "PrimaryKey": { "Region": REGIONS[0] },
                "ReplicaKeys": [{ "Region": REGIONS[1] }],
            },
        }}),
        "GetKeyPolicy" => json!({ "Policy": json!({ "Statement": allow(&json!(ACCOUNT)) }).to_string() }),
        _ => json!({}),
    }
}

/// Serves that source, which moto cannot imitate.
async fn serve_source(listener: TcpListener, region: &str) -> anyhow::Result<()> {
    loop {
        let mut socket = BufReader::new(listener.accept().await?.0);
        let mut head = String::new();
        while socket.read_line(&mut head).await? > 2 {}
        let header = |start: &str| {
            head.lines()
                .find_map(|line| line.strip_prefix(start))
                .unwrap_or_default()
        };
        socket
            .read_exact(&mut vec![0; header("content-length: ").parse()?])
            .await?;

        let body = response_of_source(region, header("x-amz-target: TrentService.")).to_string();
        let response = format!(
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        socket.write_all(response.as_bytes()).await?;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn replica_is_adopted_although_its_primary_awaits_deletion() -> anyhow::Result<()> {
    let cluster = TestCluster::start("pending-primary", &REGIONS, 1).await?;
    cluster.create_administrator(ACCOUNT).await?;

    for region in REGIONS {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let script = format!(
            "export KMSCTL_CONFIG={:?} AWS_ACCESS_KEY_ID=old AWS_SECRET_ACCESS_KEY=old
             rm -f plan.json
             kmsctl -c {region} migrate plan --out plan.json --from http://{}
             kmsctl -c {region} migrate apply plan.json",
            cluster.kmsctl_config(),
            listener.local_addr()?
        );
        let source = tokio::spawn(serve_source(listener, region));
        let printed = until("the adoption", SETTLED, || shell(cluster.folder(), &script)).await?;
        source.abort();
        assert_eq!(
            printed.contains("It is adopted disabled"),
            region == REGIONS[0],
            "{printed}"
        );
    }

    let primary = describe(&mut any_kms(&cluster, REGIONS[0])?, KEY_ID).await?;
    assert_eq!(primary.key_state, "Disabled");
    encrypt(&mut any_kms(&cluster, REGIONS[1])?, KEY_ID, b"new").await?;
    cluster.passed();
    Ok(())
}
