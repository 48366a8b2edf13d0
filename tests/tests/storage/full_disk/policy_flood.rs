//! Changes of policies cannot take the reserved space that other revocations need.

use super::*;
use kms_harness::cluster::ACCOUNT;
use kms_proto::kms::v1::{CreateGrantRequest, PutKeyPolicyRequest, RevokeGrantRequest};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn policy_changes_leave_space_for_other_revocations() -> anyhow::Result<()> {
    if !available() {
        skipped(GUARANTEE, "they need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("policy-flood", &[REGION], 1, |_| ()).await?;
    let files = cluster.node(&cluster.nodes()[0]);
    // The audit trail would get less than its usual reserve on so small a disk.
    let audit = format!("\n[audit]\nfolder = {}\n", json!(files.folder.join("audit")));
    std::fs::write(files.config(), std::fs::read_to_string(files.config())? + &audit)?;
    let device = BlockDevice::with_size(DISK_MIB, files.folder.join("disk.ext4"), files.data())?;
    let outcome = flood_and_revoke(&cluster, &files.data()).await;
    cluster.kill_all(&cluster.nodes())?;
    drop(device);
    outcome?;
    cluster.passed();
    Ok(())
}

async fn flood_and_revoke(cluster: &Cluster, data: &Path) -> anyhow::Result<()> {
    cluster.bring_up().await?;
    let access_key = cluster.create_administrator(ACCOUNT).await?.access_key_id;
    let mut kms = any_kms(cluster, REGION)?;
    let key_id = create_key(&mut kms, false).await?;
    let grant = CreateGrantRequest {
        key_id: key_id.clone(),
        grantee_principal: format!("arn:aws:iam::{ACCOUNT}:root"),
        operations: vec!["Decrypt".to_owned()],
        ..Default::default()
    };
    let grant_id = kms.create_grant(within(grant, CALL)).await?.into_inner().grant_id;
    let _filler = Filler::start(data)?;

    put_policies_until_refused(&mut kms, &key_id, 30_000).await?;
    let small = put_policies_until_refused(&mut kms, &key_id, 3_500).await?;
    disable(&mut kms, &key_id).await?;
    let revoke = RevokeGrantRequest {
        key_id,
        grant_id,
        ..Default::default()
    };
    kms.revoke_grant(within(revoke, CALL)).await?;
    cluster.kmsctl(&["access-keys", "delete", &access_key, "--yes"])?;
    anyhow::ensure!(small > 0, "large policies left no space for small ones");
    Ok(())
}

/// Returns how many policies of about `bytes` were accepted.
async fn put_policies_until_refused(kms: &mut Kms, key_id: &str, bytes: usize) -> anyhow::Result<u32> {
    let statement =
        json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"});
    for accepted in 0..20_000 {
        let request = PutKeyPolicyRequest {
            key_id: key_id.to_owned(),
            policy: json!({"Id": format!("{accepted:0bytes$}"), "Statement": [statement]}).to_string(),
            ..Default::default()
        };
        match kms.put_key_policy(within(request, CALL)).await {
            Err(status) if status.message().starts_with("disk full: ") => return Ok(accepted),
            response => drop(response?),
        }
    }
    anyhow::bail!("policies of {bytes} bytes are never refused")
}
