//! A key policy can lock out its author only if the safety check is bypassed. An operator can then reset it.

use kms_harness::calls::{any_kms, create_key, describe, encrypt};
use kms_harness::test_cluster::TestCluster;

const REGION: &str = "us-east-1";
const DENY_ALL: &str =
    r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "kms:*", "Resource": "*"}}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_recovers_a_key_from_policy_lockout() -> anyhow::Result<()> {
    let cluster = TestCluster::start("lockout", &[REGION], 1).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;
    let arn = describe(&mut kms, &key).await?.arn;
    let file = cluster.folder().join("policy.json").display().to_string();
    std::fs::write(&file, DENY_ALL)?;

    let refused = cluster.kmsctl(&["policy", "put", &key, &file]).unwrap_err();
    assert!(
        format!("{refused:#}").contains("will not allow you"),
        "{refused:#}"
    );
    encrypt(&mut kms, &key, b"x").await?;

    cluster.kmsctl(&[
        "policy",
        "put",
        &key,
        &file,
        "--bypass-policy-lockout-safety-check",
    ])?;
    let refused = encrypt(&mut kms, &key, b"x").await.unwrap_err();
    assert!(format!("{refused:#}").contains("explicit deny"), "{refused:#}");

    cluster.kmsctl(&["policy", "reset", &arn, "--reason", "INC-4211"])?;
    encrypt(&mut kms, &key, b"x").await?;
    let changes = cluster.kmsctl(&["audit", "search", "--on", &key, "--changes"])?;
    assert!(changes.contains("ResetKeyPolicy"), "{changes}");
    cluster.passed();
    Ok(())
}
