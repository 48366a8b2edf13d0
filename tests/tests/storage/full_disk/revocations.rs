//! Full disks accept every delete, detach, removal and policy replacement, also from a peer region.

use super::*;
use kms_harness::calls::{SETTLED, iam, kmsctl_json};
use kms_harness::cluster::ACCOUNT;

const PEER: &str = "eu-west-1";

/// Runs the IAM calls on these lines, with `ALLOW`, `DENY`, `TRUST`, `POLICY` and `PROVIDER` expanded.
fn iam_calls(cluster: &Cluster, lines: &str) -> anyhow::Result<()> {
    let document = |statement: &str| format!(r#"{{"Version":"2012-10-17","Statement":{{{statement}}}}}"#);
    let trust = format!(r#""Effect":"Allow","Action":"sts:AssumeRole","Principal":{{"AWS":"{ACCOUNT}"}}"#);
    let lines = lines
        .replace(
            "ALLOW",
            &document(r#""Effect":"Allow","Action":"kms:*","Resource":"*""#),
        )
        .replace(
            "DENY",
            &document(r#""Effect":"Deny","Action":"*","Resource":"*""#),
        )
        .replace("DISTRUST", &document(&trust.replace("Allow", "Deny")))
        .replace("TRUST", &document(&trust))
        .replace("POLICY", &format!("arn:aws:iam::{ACCOUNT}:policy/shared"))
        .replace(
            "PROVIDER",
            &format!("arn:aws:iam::{ACCOUNT}:oidc-provider/issuer.invalid"),
        );
    for line in lines.lines() {
        iam(cluster, REGION, &line.split_whitespace().collect::<Vec<_>>())?;
    }
    Ok(())
}

const SETUP: &str = "CreateUser UserName=app
    CreateGroup GroupName=team
    CreateRole RoleName=job AssumeRolePolicyDocument=TRUST
    CreatePolicy PolicyName=shared PolicyDocument=ALLOW
    CreateOpenIDConnectProvider Url=https://issuer.invalid ClientIDList.member.1=one ClientIDList.member.2=two
    AddUserToGroup UserName=app GroupName=team
    TagUser UserName=app Tags.member.1.Key=team Tags.member.1.Value=red
    PutUserPolicy UserName=app PolicyName=own PolicyDocument=ALLOW
    PutGroupPolicy GroupName=team PolicyName=own PolicyDocument=ALLOW
    PutRolePolicy RoleName=job PolicyName=own PolicyDocument=ALLOW
    AttachUserPolicy UserName=app PolicyArn=POLICY
    AttachGroupPolicy GroupName=team PolicyArn=POLICY
    AttachRolePolicy RoleName=job PolicyArn=POLICY
    PutUserPermissionsBoundary UserName=app PermissionsBoundary=POLICY";

const REVOCATIONS: &str = "DeleteUserPolicy UserName=app PolicyName=own
    PutGroupPolicy GroupName=team PolicyName=own PolicyDocument=DENY
    DeleteGroupPolicy GroupName=team PolicyName=own
    DeleteRolePolicy RoleName=job PolicyName=own
    PutRolePolicy RoleName=job PolicyName=revoke-sessions PolicyDocument=DENY
    UpdateAssumeRolePolicy RoleName=job PolicyDocument=DISTRUST
    CreatePolicyVersion PolicyArn=POLICY PolicyDocument=DENY
    SetDefaultPolicyVersion PolicyArn=POLICY VersionId=v2
    DeletePolicyVersion PolicyArn=POLICY VersionId=v1
    DetachUserPolicy UserName=app PolicyArn=POLICY
    DetachGroupPolicy GroupName=team PolicyArn=POLICY
    DetachRolePolicy RoleName=job PolicyArn=POLICY
    DeleteUserPermissionsBoundary UserName=app
    RemoveUserFromGroup UserName=app GroupName=team
    UntagUser UserName=app TagKeys.member.1=team
    RemoveClientIDFromOpenIDConnectProvider OpenIDConnectProviderArn=PROVIDER ClientID=two
    DeleteOpenIDConnectProvider OpenIDConnectProviderArn=PROVIDER
    DeletePolicy PolicyArn=POLICY
    DeleteGroup GroupName=team";

/// Waits until the peer region shows this many inline policies of the user.
async fn peer_shows_policies(cluster: &Cluster, count: usize) -> anyhow::Result<()> {
    until("the user's policies to reach the peer", SETTLED, || async {
        let listed = iam(cluster, PEER, &["ListUserPolicies", "UserName=app"])?;
        anyhow::ensure!(
            listed["PolicyNames"].as_array().map_or(0, Vec::len) == count,
            "{listed}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn full_disks_accept_every_removal_and_policy_replacement() -> anyhow::Result<()> {
    if !available() {
        skipped(GUARANTEE, "they need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("full-revocations", &[REGION, PEER], 1, |_| ()).await?;
    let mut devices = Vec::new();
    for node in cluster.nodes() {
        let files = cluster.node(&node);
        devices.push(BlockDevice::with_size(
            DISK_MIB,
            files.folder.join("disk.ext4"),
            files.data(),
        )?);
    }
    let outcome = revoke_on_full_disks(&cluster).await;
    cluster.kill_all(&cluster.nodes())?;
    drop(devices);
    outcome?;
    cluster.passed();
    Ok(())
}

async fn revoke_on_full_disks(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    iam_calls(cluster, SETUP)?;
    peer_shows_policies(cluster, 1).await?;
    let key = create_key(&mut any_kms(cluster, REGION)?, false).await?;
    let mut fillers = Vec::new();
    for node in cluster.nodes() {
        let mut kms = cluster.kms(&node)?;
        let ballast = create_key(&mut kms, false).await?;
        fillers.push(Filler::start(&cluster.node(&node).data())?);
        refused_by_disk(kms, &ballast).await?;
    }

    iam_calls(cluster, REVOCATIONS)?;
    peer_shows_policies(cluster, 0).await?;
    let policy = cluster.folder().join("policy.json").display().to_string();
    let statement = serde_json::json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"});
    std::fs::write(&policy, serde_json::json!({"Statement": [statement]}).to_string())?;
    let app = format!("arn:aws:iam::{ACCOUNT}:user/app");
    let blocked = kmsctl_json(cluster, REGION, &["blocks", "add", &app, "--reason", "INC-4211"])?;
    anyhow::ensure!(blocked["PeersWithoutCopy"] == serde_json::json!([]), "{blocked}");
    for command in [
        &["policy", "put", &key, &policy][..],
        &["rotation", "disable", &key],
        &["blocks", "remove", &app],
    ] {
        kmsctl_json(cluster, REGION, command)?;
    }
    for addition in [
        "CreateUser UserName=new",
        "TagUser UserName=app Tags.member.1.Key=a Tags.member.1.Value=b",
    ] {
        let outcome = format!("{:?}", iam_calls(cluster, addition));
        anyhow::ensure!(outcome.contains("disk full: "), "{addition}: {outcome}");
    }
    Ok(())
}
