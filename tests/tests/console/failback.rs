//! The operator console's Failback page, when a returning or restored region leaves something to decide.

use super::browser::start_cluster;
use super::operator::{find_browser, input, respond};
use kms_harness::calls::{SETTLED, iam, new_user, reported};
use kms_harness::cluster::ACCOUNT;
use kms_harness::continuous_backup::in_folder;
use kms_harness::failover::{LOST, SUCCESSOR};
use kms_harness::names::NodeName;
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster, append_config};
use kms_harness::wait::until;
use serde_json::{Value, json};

const THIRD: &str = "ap-southeast-1";

async fn retry(cluster: &TestCluster, line: &str) -> anyhow::Result<String> {
    let words = Vec::from_iter(line.split(' '));
    until(line, SETTLED, || async { cluster.kmsctl(&words) }).await
}

fn put_policy(cluster: &TestCluster, name: &str, effect: &str) -> anyhow::Result<Value> {
    let policy = json!({"Version": "2012-10-17", "Statement": {"Effect": effect, "Action": "kms:Decrypt", "Resource": "*"}});
    let (name, document) = (format!("PolicyName={name}"), format!("PolicyDocument={policy}"));
    iam(
        cluster,
        LOST,
        &["PutUserPolicy", "UserName=app", &name, &document],
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disputed_policies_are_shown_as_differences_and_settled() -> anyhow::Result<()> {
    let Some(browser) = find_browser("disputes in the operator console")? else {
        return Ok(());
    };
    let cluster = start_cluster("operator-disputes", &THREE_REGIONS, 1).await?;
    retry(&cluster, "council form").await?;
    let revoked = new_user(&cluster, LOST, "app")?.access_key_id;
    for name in ["first", "second"] {
        put_policy(&cluster, name, "Allow")?;
    }
    retry(
        &cluster,
        &format!("-c {SUCCESSOR} iam GetUserPolicy UserName=app PolicyName=second"),
    )
    .await?;

    until("the access key to replicate", SETTLED, || async {
        let listed = cluster.kmsctl(&["-c", SUCCESSOR, "access-keys", "list"])?;
        anyhow::ensure!(listed.contains(&revoked), "{listed}");
        Ok(())
    })
    .await?;

    // No other region gets these changes before the failover.
    for region in [SUCCESSOR, THIRD] {
        cluster.kill(&NodeName::new(region, 1))?;
    }
    for name in ["first", "second"] {
        put_policy(&cluster, name, "Deny")?;
    }
    cluster.kmsctl(&["-c", LOST, "access-keys", "disable", &revoked])?;
    let created = new_user(&cluster, LOST, "new")?.access_key_id;
    cluster.kill(&NodeName::new(LOST, 1))?;
    for region in [SUCCESSOR, THIRD] {
        cluster.bring_up_region(region).await?;
    }
    retry(
        &cluster,
        &format!("-c {SUCCESSOR} disaster promote --lost {LOST} --to {SUCCESSOR} --yes"),
    )
    .await?;
    cluster.bring_up_region(LOST).await?;
    reported(&cluster, "settings_disputed", SUCCESSOR).await?;

    // The returned site learns from the successor what that has applied.
    until("the review to be complete", SETTLED, || async {
        let review = cluster.kmsctl(&["-c", LOST, "disaster", "review"])?;
        let has_line = |id: &str, change| {
            review
                .lines()
                .any(|line| line.contains(id) && line.contains(change))
        };
        anyhow::ensure!(
            has_line(&revoked, "disabled")
                && has_line(&created, "arrived inactive")
                && review.contains("2 disputed settings")
                && !review.contains("no rolled-back changes"),
            "{review}"
        );
        Ok(())
    })
    .await?;

    let mut input = input(&cluster)?;
    input["revoked"] = json!(revoked);
    input["created"] = json!(created);
    input["user"] = json!(format!("arn:aws:iam::{ACCOUNT}:user/app"));
    let serve = async |request: Value| respond(&cluster, &request);
    browser.run_with("operator-disputes.js", input, serve).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn no_page_is_green_while_a_lost_revocation_fails_status() -> anyhow::Result<()> {
    let Some(browser) = find_browser("the failback after a restore")? else {
        return Ok(());
    };
    let mut cluster = start_cluster("operator-restored", &THREE_REGIONS, 1).await?;
    retry(&cluster, "council form").await?;
    let backup = cluster.folder().join("region.backup").display().to_string();
    retry(&cluster, &format!("-c {LOST} backup create --out {backup}")).await?;
    cluster.kill(&NodeName::new(LOST, 1))?;

    // The new node has a store without the region's files, so the restore lists an item that does not hold the fence.
    let first = plan_first(&mut cluster, LOST)?;
    let store = in_folder(&cluster.folder().join("backups"))?;
    append_config(&cluster, &first, &store)?;
    restore_on(&cluster, LOST, &first, ["--from", &backup, "--although-behind"]).await?;
    for peer in [SUCCESSOR, THIRD] {
        retry(
            &cluster,
            &format!("-c {peer} region pair --with {LOST} --mutual --yes"),
        )
        .await?;
    }
    retry(&cluster, &format!("-c {SUCCESSOR} disaster readmit {LOST} --yes")).await?;

    let serve = async |request: Value| respond(&cluster, &request);
    browser
        .run_with("operator-restored.js", input(&cluster)?, serve)
        .await?;
    cluster.passed();
    Ok(())
}
