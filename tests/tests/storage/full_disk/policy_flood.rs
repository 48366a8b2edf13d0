//! Changes of policies can neither fill the disk with the log nor take the reserved space that other revocations need.

use super::*;
use kms_harness::cluster::ACCOUNT;
use kms_proto::kms::v1::{CreateGrantRequest, PutKeyPolicyRequest, RevokeGrantRequest};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn policy_changes_leave_space_for_other_revocations() -> anyhow::Result<()> {
    on_small_disk(flood_and_revoke).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn log_that_fills_the_disk_is_shortened_automatically() -> anyhow::Result<()> {
    on_small_disk(async |cluster, data| {
        replace_policy_repeatedly(cluster, data, 24).await?;
        let kms = any_kms(cluster, REGION)?;
        until("other changes to be accepted", SETTLED, || async {
            create_key(&mut kms.clone(), false).await.map(drop)
        })
        .await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn log_is_shortened_within_the_reserve() -> anyhow::Result<()> {
    on_small_disk(async |cluster, data| replace_policy_repeatedly(cluster, data, 0).await).await
}

/// Writes far more policies than fit into `free_mib` and their half of the reserve. The last survives a crash.
async fn replace_policy_repeatedly(cluster: &Cluster, data: &Path, free_mib: u32) -> anyhow::Result<()> {
    cluster.bring_up().await?;
    let kms = any_kms(cluster, REGION)?;
    let key_id = create_key(&mut kms.clone(), false).await?;
    fill_once(data, free_mib)?;
    let last = 1_800 + 35 * free_mib;
    for number in 0..=last {
        until("a policy to be accepted", SETTLED, || async {
            Ok(put_policy(&mut kms.clone(), &key_id, number, 30_000).await?)
        })
        .await?;
    }
    cluster.kill_all(&cluster.nodes())?;
    cluster.start_all()?;
    cluster.region_ready(REGION).await?;
    let policy = cluster.kmsctl(&["policy", "get", &key_id])?;
    anyhow::ensure!(policy.contains(&format!("0{last}\"")), "the last policy was lost");
    Ok(())
}

fn fill_once(folder: &Path, free_mib: u32) -> anyhow::Result<()> {
    let mut file = File::create(folder.join("unrelated"))?;
    let full = std::io::copy(&mut std::io::repeat(1), &mut file).err();
    anyhow::ensure!(full.is_some_and(|error| error.kind() == std::io::ErrorKind::StorageFull));
    file.set_len(file.metadata()?.len() - (u64::from(free_mib) << 20))?;
    Ok(file.sync_all()?)
}

/// Runs `test` with a stopped node and its data folder.
async fn on_small_disk(test: impl AsyncFnOnce(&Cluster, &Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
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
    let outcome = test(&cluster, &files.data()).await;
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
    for accepted in 0..20_000 {
        match put_policy(kms, key_id, accepted, bytes).await {
            Err(status) if status.message().starts_with("disk full: ") => return Ok(accepted),
            response => response?,
        }
    }
    anyhow::bail!("policies of {bytes} bytes are never refused")
}

async fn put_policy(kms: &mut Kms, key_id: &str, number: u32, bytes: usize) -> Result<(), tonic::Status> {
    let statement =
        json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"});
    let request = PutKeyPolicyRequest {
        key_id: key_id.to_owned(),
        policy: json!({"Id": format!("{number:0bytes$}"), "Statement": [statement]}).to_string(),
        ..Default::default()
    };
    kms.put_key_policy(within(request, CALL)).await.map(drop)
}
