//! Plans with the policies and key states that real AWS accounts have.

use kms_harness::cluster::ACCOUNT;
use kms_harness::guide::REGIONS;
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::TestCluster;
use serde_json::{Value, json};
use std::fs;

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
