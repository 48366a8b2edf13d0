//! Revocations after a backup: blocks survive a restore, and everything else is reported.

use super::*;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::calls::{iam, new_user};

const MAY_LIST: &str = r#"PolicyDocument={"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}}"#;

fn user_arn(name: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:user/{name}")
}

/// Creates a user who may list keys, and waits until all three regions accept its access key.
pub(crate) async fn new_caller(cluster: &TestCluster, name: &str) -> anyhow::Result<AwsCredentials> {
    let credentials = new_user(cluster, LOST, name)?;
    let user = format!("UserName={name}");
    iam(
        cluster,
        LOST,
        &["PutUserPolicy", &user, "PolicyName=list", MAY_LIST],
    )?;
    for region in THREE_REGIONS {
        let kms = client(cluster, region, &credentials)?;
        until("the user to arrive", SETTLED, || async {
            Ok(kms.list_keys().send().await?)
        })
        .await?;
    }
    Ok(credentials)
}

pub(crate) async fn may_list(
    cluster: &TestCluster,
    region: &str,
    caller: &AwsCredentials,
) -> anyhow::Result<bool> {
    match Box::pin(client(cluster, region, caller)?.list_keys().send()).await {
        Ok(_) => Ok(true),
        Err(error)
            if matches!(
                error.code(),
                Some("AccessDeniedException" | "UnrecognizedClientException")
            ) =>
        {
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

fn create_grant(cluster: &Cluster, key: &str) -> anyhow::Result<String> {
    let create = [
        "grants",
        "create",
        key,
        "--to",
        &user_arn("thief"),
        "--operation",
        "Encrypt",
    ];
    let created = json(cluster, LOST, &create)?;
    Ok(created["GrantId"].as_str().context("a grant id")?.to_owned())
}

/// Destroys the region and restores it. Returns what `kmsd restore` printed.
async fn wipe_and_restore(cluster: &mut Cluster, backup: &str) -> anyhow::Result<String> {
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let node = plan_first(cluster, LOST)?;
    let config = cluster.node(&node).config().display().to_string();
    let printed = kmsd(cluster, &["restore", "--config", &config, "--from", backup])?;
    cluster.start(&node)?;
    cluster.region_ready(LOST).await?;
    Ok(printed)
}

async fn readmit(cluster: &Cluster) -> anyhow::Result<()> {
    run(cluster, RUNBOOK, "### Readmit one of three regions").await?;
    wait_until_unfenced(cluster, LOST).await
}

fn restored_grants(response: &Value) -> Value {
    let mut kinds = response["RestoredAccess"].as_array().into_iter().flatten();
    kinds
        .find(|kind| kind["Kind"] == "grants")
        .map_or(Value::Null, |grants| grants["Ids"].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restore_keeps_blocks_and_reports_revoked_grants() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("revocations", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    cluster.create_administrator(ACCOUNT).await?;
    let thief = new_caller(&cluster, "thief").await?;
    let cleared = new_caller(&cluster, "cleared").await?;
    let key = create_key(&mut any_kms(&cluster, LOST)?, false).await?;
    let grant = create_grant(&cluster, &key)?;
    let (backup, _) = back_up(&cluster, LOST, "revocations.backup")?;

    // The backup does not know this access key, so its block returns before the key does.
    let newcomer = new_caller(&cluster, "newcomer").await?;
    json(&cluster, LOST, &["grants", "revoke", &key, &grant])?;
    json(
        &cluster,
        LOST,
        &[
            "blocks",
            "add",
            &user_arn("cleared"),
            "--this-region",
            "--reason",
            "a mistake",
        ],
    )?;
    json(
        &cluster,
        LOST,
        &["blocks", "remove", &user_arn("cleared"), "--this-region"],
    )?;
    for who in [&user_arn("thief"), &newcomer.access_key_id] {
        json(
            &cluster,
            LOST,
            &["blocks", "add", who, "--this-region", "--reason", "INC-4211"],
        )?;
    }
    let blocks = json(&cluster, LOST, &["blocks", "list"])?;

    // The second round shows that the restored region has stored its blocks in the peers again.
    let grant_ids = Value::from(vec![format!("{ACCOUNT}/{key}/{grant}")]);
    for _ in 0..2 {
        let printed = wipe_and_restore(&mut cluster, &backup).await?;
        let fenced = json(&cluster, LOST, &["region", "unfence", "--dry-run"])?;
        readmit(&cluster).await?;
        assert_eq!(json(&cluster, LOST, &["blocks", "list"])?, blocks);
        for (caller, is_blocked) in [(&thief, true), (&newcomer, true), (&cleared, false)] {
            assert_eq!(may_list(&cluster, LOST, caller).await?, !is_blocked);
            assert!(
                may_list(&cluster, OTHER, caller).await?,
                "a peer enforces the block"
            );
        }
        assert!(
            printed.contains("grants: 1, which may have been revoked"),
            "{printed}"
        );
        assert_eq!(restored_grants(&fenced), grant_ids, "{fenced}");
        let refusal = fenced["Refusal"].as_str().unwrap_or_default();
        assert!(refusal.contains("the region is fenced"), "{fenced}");
    }

    // A grant that was created after the restore is not reported.
    json(
        &cluster,
        LOST,
        &[
            "grants",
            "create",
            &key,
            "--to",
            &user_arn("cleared"),
            "--operation",
            "Decrypt",
        ],
    )?;
    for command in [&["disaster", "review"][..], &["region", "unfence", "--dry-run"]] {
        assert_eq!(restored_grants(&json(&cluster, LOST, command)?), grant_ids);
        let shown = cluster.kmsctl(&[&["--context", LOST], command].concat())?;
        for text in [
            "grants",
            "revoked or retired",
            "key policies",
            "active access keys",
        ] {
            assert!(shown.contains(text), "{shown}");
        }
    }
    json(&cluster, LOST, &["grants", "revoke", &key, &grant])?;
    assert_eq!(
        restored_grants(&json(&cluster, LOST, &["disaster", "review"])?),
        Value::Null
    );

    cluster.kill_all(&cluster.nodes_of(OTHER))?;
    let added = json(
        &cluster,
        LOST,
        &[
            "blocks",
            "add",
            &user_arn("cleared"),
            "--this-region",
            "--reason",
            "INC-4212",
        ],
    )?;
    assert_eq!(added["PeersWithoutCopy"], Value::from(vec![OTHER]));
    cluster.passed();
    Ok(())
}
