//! Management at a successor, in an installation whose operators need approvals and have no caller certificate.

use super::{LOST, OWNER, STAND_IN, SUCCESSOR, Sites, encrypt, on};
use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::documented_commands::run_line;
use kms_harness::operators::{Person, enable_approvals_with};
use kms_harness::wait::until;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn successor_manages_the_region_with_approvals_on() -> anyhow::Result<()> {
    let sites = Sites::start("successor_approvals").await?;
    let cluster = &sites.cluster;
    for region in [LOST, SUCCESSOR] {
        sites.protect(region).await?;
    }
    let old = sites.create_key(OWNER, "alias/old", json!({})).await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt("alias/old"), &old)
        .await?;
    enable_approvals_with(cluster, cluster.create_administrator_at_home(ACCOUNT).await?).await?;

    // Alice runs these commands, and Bob gives the approvals that they ask for.
    let run = |line: &str| run_line(cluster, &format!("kmsctl -c {SUCCESSOR} {line}"), "", "");
    sites.kill(LOST)?;
    let promote = format!("disaster promote --lost {LOST} --reason test --yes");
    until("the failover", SETTLED, || async { run(&promote) }).await?;

    // Key commands are the account's business, and need no second operator.
    let alice = Person::new(cluster, "operator", "alice")?;
    let manage = |line: &str| alice.run(&format!("-c {SUCCESSOR} --for-region {LOST} {line}"));
    until("the listing", SETTLED, || async { manage("keys list") }).await?;
    let created: Value = serde_json::from_str(&manage("keys create -o json")?)?;
    let new = created["KeyMetadata"]["Arn"].as_str().context("no ARN")?;
    assert!(new.starts_with(&format!("arn:aws:kms:{LOST}:")), "{new}");
    manage(&format!("aliases create alias/new {new}"))?;
    manage(&format!("keys schedule-deletion {old}"))?;

    // The dismissal lets the successor complete that deletion, so one operator is not enough.
    let dismiss = format!("council dismiss {LOST} --yes");
    let unapproved = alice.kmsctl(&format!("-c {SUCCESSOR} {dismiss}"))?;
    let errors = String::from_utf8_lossy(&unapproved.stderr);
    assert!(errors.contains("kmsctl approve"), "{errors}");
    until("the dismissal", SETTLED, || async { run(&dismiss) }).await?;

    let aliases = manage("aliases list")?;
    assert!(aliases.contains("alias/new"), "{aliases}");
    sites.call(STAND_IN, "Encrypt", encrypt("alias/new")).await?;
    sites
        .expect(STAND_IN, "DescribeKey", on(&old), "PendingDeletion")
        .await?;
    sites.cluster.passed();
    Ok(())
}
