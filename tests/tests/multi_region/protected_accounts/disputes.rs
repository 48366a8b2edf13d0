//! The steps of the failback test that concern disputed policies.

use super::{OWNER, Route, STAND_IN, Sites, encrypt, on};
use kms_harness::calls::{iam, reported};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{LOST, SUCCESSOR, disaster};
use kms_harness::operators::Person;
use serde_json::json;

/// Gives a key a policy that allows everything except `action`.
pub(super) async fn deny(sites: &Sites, route: Route, key: &str, action: &str) -> anyhow::Result<()> {
    let policy = json!({"Statement": [
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": "*"},
    ]});
    let request = json!({"KeyId": key, "Policy": policy.to_string()});
    sites.expect(route, "PutKeyPolicy", request, "{}").await
}

/// On both keys, the owner has denied Encrypt and the successor has denied DescribeKey.
pub(super) async fn settle_at_successor(sites: &Sites, adopted: &str, repeated: &str) -> anyhow::Result<()> {
    for key in [adopted, repeated] {
        sites
            .prints(&format!("-c {SUCCESSOR} disaster review"), key)
            .await?;
        sites
            .expect(OWNER, "Encrypt", encrypt(key), "is disputed")
            .await?;
        sites
            .expect(OWNER, "DescribeKey", on(key), "explicit deny")
            .await?;
        sites
            .call(
                STAND_IN,
                "GenerateDataKey",
                json!({"KeyId": key, "KeySpec": "AES_256"}),
            )
            .await?;

        // The report lists only what both versions of the policy allow.
        let access = sites.kmsctl(&format!("-c {SUCCESSOR} policy access {key} --csv"))?;
        let is_listed = ["kms:GenerateDataKey,", "kms:Encrypt,", "kms:DescribeKey,"]
            .map(|action| access.contains(action));
        assert_eq!(is_listed, [true, false, false], "{access}");
    }
    reported(&sites.cluster, "settings_disputed", SUCCESSOR).await?;
    assert!(sites.kmsctl("status").is_err());

    // The successor manages the key, and kmsctl sends the decision there.
    disaster(&sites.cluster, LOST, &["adopt", adopted, "--setting", "policy"])?;
    sites
        .expect(OWNER, "DescribeKey", on(adopted), "KeyMetadata")
        .await?;
    sites
        .expect(OWNER, "Encrypt", encrypt(adopted), "explicit deny")
        .await?;

    deny(sites, OWNER, repeated, "kms:DescribeKey").await?;
    sites
        .expect(OWNER, "Encrypt", encrypt(repeated), "CiphertextBlob")
        .await
}

/// The policy of `key` is the only dispute left. It has moved back with the key, and `--all` leaves it alone.
pub(super) async fn discard_after_failback(sites: &Sites, key: &str) -> anyhow::Result<()> {
    disaster(&sites.cluster, LOST, &["discard", "--all", "--yes"])?;
    let review = disaster(&sites.cluster, LOST, &["review"])?;
    let dispute = &review["Disputes"][0];
    assert_eq!(dispute["Arn"], key, "{review}");
    assert_eq!(dispute["ManagingRegion"], LOST, "{review}");
    assert!(dispute["ReturnedValue"].to_string().contains("Late"), "{review}");

    let viewer = Person::new(&sites.cluster, "viewer", "viewer")?;
    let shown = viewer.run(&format!("-c {LOST} disaster review"))?;
    assert!(shown.contains(key) && !shown.contains("Late"), "{shown}");

    let settled = disaster(&sites.cluster, LOST, &["discard", "--all-disputes", "--yes"])?;
    assert_eq!(settled, json!({"Settled": [key], "Disputes": []}));
    Ok(())
}

fn user_arn() -> String {
    format!("arn:aws:iam::{ACCOUNT}:user/app")
}

/// Puts the user's policy for one operation, which is named after that operation.
fn put_user_policy(sites: &Sites, region: &str, operation: &str, effect: &str) -> anyhow::Result<()> {
    let statement = json!({"Effect": effect, "Action": format!("kms:{operation}"), "Resource": "*"});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]});
    let name = format!("PolicyName={operation}");
    let document = format!("PolicyDocument={policy}");
    iam(
        &sites.cluster,
        region,
        &["PutUserPolicy", "UserName=app", &name, &document],
    )
    .map(drop)
}

/// Waits until the successor's simulation of the user's call has this result.
async fn expect_decision(sites: &Sites, operation: &str, decision: &str) -> anyhow::Result<()> {
    let parameters = format!(
        "PolicySourceArn={} ActionNames.member.1=kms:{operation}",
        user_arn()
    );
    sites
        .prints(
            &format!("-c {SUCCESSOR} iam SimulatePrincipalPolicy {parameters}"),
            decision,
        )
        .await
}

/// Creates a user who may list keys and aliases in both sites.
pub(super) async fn create_user(sites: &Sites) -> anyhow::Result<()> {
    iam(&sites.cluster, LOST, &["CreateUser", "UserName=app"])?;
    put_user_policy(sites, LOST, "ListKeys", "Allow")?;
    put_user_policy(sites, LOST, "ListAliases", "Allow")?;
    expect_decision(sites, "ListAliases", "allowed").await
}

/// Denies both calls in the region that is about to be lost.
pub(super) fn restrict_user(sites: &Sites) -> anyhow::Result<()> {
    put_user_policy(sites, LOST, "ListKeys", "Deny")?;
    put_user_policy(sites, LOST, "ListAliases", "Deny")
}

/// A repeated Put ends the dispute about its own policy only, and an operator discards the other.
pub(super) async fn settle_user(sites: &Sites) -> anyhow::Result<()> {
    sites
        .prints(
            &format!("-c {SUCCESSOR} disaster review"),
            "inline-policy:ListKeys",
        )
        .await?;
    expect_decision(sites, "ListKeys", "explicitDeny").await?;

    put_user_policy(sites, SUCCESSOR, "ListKeys", "Allow")?;
    expect_decision(sites, "ListKeys", "allowed").await?;
    expect_decision(sites, "ListAliases", "explicitDeny").await?;

    disaster(&sites.cluster, SUCCESSOR, &["discard", &user_arn(), "--yes"])?;
    expect_decision(sites, "ListAliases", "allowed").await
}
