//! The owner is restored to an earlier point, and its partner has missed the revocations since.

use super::{OWNER, PARTNER, STAND_IN, Sites, WITNESS, encrypt, grants, on};
use anyhow::ensure;
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, iam, new_user};
use kms_harness::continuous_backup::{in_folder, wait_until_covered};
use kms_harness::failover::{LOST, SUCCESSOR};
use kms_harness::names::NodeName;
use kms_harness::restore::kmsd;
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::append_config;
use kms_harness::wait::until;
use serde_json::json;

const TRUST: &str = r#"AssumeRolePolicyDocument={"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"sts:AssumeRole"}}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn accepted_revocations_of_newer_subjects_apply_before_callers_enter() -> anyhow::Result<()> {
    let cluster = Sites::configure("earlier_restore", &[LOST, SUCCESSOR, WITNESS]).await?;
    let store = in_folder(&cluster.folder().join("backups"))?;
    append_config(&cluster, &NodeName::new(LOST, 1), &store)?;
    cluster.bring_up().await?;
    let mut sites = Sites::form_council(cluster).await?;

    // This grant is revoked before the account is protected, so no partner knows of that.
    let granted = sites.create_key(OWNER, "alias/granted", json!({})).await?;
    let old_grant = grants::create(&sites, OWNER, &granted, grants::ROOT).await?;
    let index = wait_until_covered(&sites.cluster, LOST).await?.to_string();
    sites.call(OWNER, "RevokeGrant", old_grant.named()).await?;

    sites.protect(LOST).await?;
    sites.protect(SUCCESSOR).await?;
    let key = sites.create_key(OWNER, "alias/deleted", json!({})).await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt(&granted), "CiphertextBlob")
        .await?;
    let new_grant = grants::create(&sites, OWNER, &granted, grants::ROOT).await?;
    let caller = signer(new_user(&sites.cluster, LOST, "leaver")?);
    iam(&sites.cluster, LOST, &["CreateRole", "RoleName=job", TRUST])?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt(&key), "CiphertextBlob")
        .await?;
    sites.await_delivery(LOST, SUCCESSOR).await?;

    sites.kill(SUCCESSOR)?;
    sites.call(OWNER, "ScheduleKeyDeletion", on(&key)).await?;
    sites.call(OWNER, "RevokeGrant", new_grant.named()).await?;
    sites.kmsctl(&format!(
        "-c {LOST} access-keys delete {} --yes",
        caller.access_key_id()
    ))?;
    iam(&sites.cluster, LOST, &["DeleteUser", "UserName=leaver"])?;
    iam(&sites.cluster, LOST, &["DeleteRole", "RoleName=job"])?;
    wait_until_covered(&sites.cluster, LOST).await?;
    sites.kill(LOST)?;

    let first = sites.replace_owners_node()?;
    append_config(&sites.cluster, &first, &store)?;
    let config = sites.cluster.node(&first).config().display().to_string();
    let restore = [
        "restore",
        "--config",
        &config,
        "--from-newest",
        "--until-index",
        &index,
        "--yes",
    ];
    kmsd(&sites.cluster, &restore)?;
    sites.cluster.start(&first)?;
    sites.cluster.region_ready(LOST).await?;
    sites.cluster.bring_up_region(SUCCESSOR).await?;
    sites.pair_with_owner().await?;

    let readmit = format!("-c {SUCCESSOR} disaster readmit {LOST} --reason test --yes");
    assert_fails(
        sites.kmsctl(&readmit),
        &[
            "to apply or discard first",
            "user/leaver",
            "role/job",
            &old_grant.id,
            caller.access_key_id(),
        ],
    );
    assert_fails(
        sites.kmsctl(&format!("-c {LOST} region unfence --yes --break-glass")),
        &["apply or discard each item"],
    );
    let applied = sites.kmsctl(&format!("-c {LOST} disaster revocations apply --all"))?;
    assert!(
        applied.contains("applied 1 revocation, and accepted 5"),
        "{applied}"
    );
    sites.prints(&readmit, "").await?;

    // Nothing below waits at the owner, because everything must be in force when the fence ends.
    sites
        .expect(OWNER, "Encrypt", encrypt(&granted), "CiphertextBlob")
        .await?;
    assert!(sites.call(OWNER, "Encrypt", encrypt(&key)).await.is_err());
    grants::ensure_listed(&sites, OWNER, &granted, &[]).await?;
    for (region, _) in [OWNER, PARTNER] {
        let client = AwsClient::new(&sites.cluster, region, 0)?;
        let refused = client.kms(&caller, "ListKeys", &json!({})).await?;
        assert_eq!(refused["__type"], "UnrecognizedClientException", "{region}");
        for call in [["GetUser", "UserName=leaver"], ["GetRole", "RoleName=job"]] {
            assert_fails(
                iam(&sites.cluster, region, &call).map(|found| found.to_string()),
                &["cannot be found"],
            );
        }
    }

    until("the partner to follow", SETTLED, || async {
        ensure!(
            sites.call(STAND_IN, "Encrypt", encrypt(&key)).await.is_err(),
            "it encrypts"
        );
        grants::ensure_listed(&sites, STAND_IN, &granted, &[]).await
    })
    .await?;
    sites
        .prints(
            &format!("-c {LOST} disaster revocations list"),
            "no lost revocations",
        )
        .await?;
    sites.cluster.passed();
    Ok(())
}
