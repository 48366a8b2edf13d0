//! Which deleted keys `kmsctl backup recover-key` returns after a crash, a root key rotation, the loss of log
//! segments and a destruction.

use super::{NewSecrets, region};
use kms_harness::calls::{any_kms, encrypt, ensure_deleted};
use kms_harness::cluster::Cluster;
use kms_harness::continuous_backup::{region_store, stored_files, use_region_store, wait_until_covered};
use kms_harness::deleted_keys::{delete_for_good, new_key_arn};
use kms_harness::ledger::{decrypt, within};
use kms_harness::seals::{REGION, add_shamir, assert_fails, restart_all, text};
use kms_harness::test_cluster::TestCluster;
use kms_proto::admin::v1::RecoverKeyRequest;
use std::fs;
use std::time::Duration;

const ROTATE: [&str; 2] = ["seal", "rotate"];

/// A key and one of its ciphertexts.
struct UsedKey {
    arn: String,
    ciphertext: Vec<u8>,
}

impl UsedKey {
    async fn create(cluster: &Cluster) -> anyhow::Result<Self> {
        let arn = new_key_arn(cluster, REGION).await?;
        let ciphertext = encrypt(&mut any_kms(cluster, REGION)?, &arn, b"kept").await?;
        Ok(Self { arn, ciphertext })
    }

    fn recover(&self, cluster: &Cluster, options: &[&str]) -> anyhow::Result<String> {
        let command = ["backup", "recover-key", self.arn.as_str(), "--reason", "test"];
        cluster.kmsctl(&[&command[..], options].concat())
    }

    async fn assert_recovers(&self, cluster: &Cluster, options: &[&str]) -> anyhow::Result<()> {
        self.recover(cluster, options)?;
        cluster.kmsctl(&["keys", "enable", &self.arn])?;

        let plaintext = decrypt(&mut any_kms(cluster, REGION)?, &self.ciphertext).await?;
        assert_eq!(plaintext, b"kept");
        Ok(())
    }

    /// Abandons a recovery, and kills the node while its search may still run.
    async fn interrupt_recovery(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let request = RecoverKeyRequest {
            key_arn: self.arn.clone(),
            reason: "test".to_owned(),
            ..Default::default()
        };
        let mut admin = cluster.admin(&cluster.nodes()[0])?;
        drop(
            admin
                .recover_key(within(request, Duration::from_millis(50)))
                .await,
        );

        restart_all(cluster, REGION)?;
        cluster.region_ready(REGION).await
    }
}

/// Puts another installation's backup into the store, and tries to recover a key from it with its root key.
async fn assert_foreign_backup_is_refused(cluster: &Cluster) -> anyhow::Result<()> {
    let other = TestCluster::start("recover_key_foreign", &[REGION], 1).await?;
    let key = UsedKey::create(&other).await?;
    let name = format!("{}-{REGION}-20200101T000000Z.backup", cluster.plan().cluster);
    let file = region_store(cluster, REGION).join(name);
    other.kmsctl(&["backup", "create", "--out", text(&file)])?;

    let root_key = other.folder().join(REGION).join("root.key");
    let options = ["--accept-incomplete", "--key-file", text(&root_key)];
    assert_fails(key.recover(cluster, &options), &["another installation"]);

    fs::remove_file(&file)?;
    other.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn deleted_key_is_recoverable_until_a_destruction_begins() -> anyhow::Result<()> {
    let cluster = TestCluster::make("recover_key_seals", &[REGION], 1, |_| ()).await?;
    use_region_store(&cluster, &cluster.nodes()[0])?;
    cluster.bring_up().await?;
    let shares = add_shamir(&cluster, REGION, "recovery")?;
    wait_until_covered(&cluster, REGION).await?;
    Box::pin(assert_foreign_backup_is_refused(&cluster)).await?;

    let interrupted = UsedKey::create(&cluster).await?;
    let rotated = UsedKey::create(&cluster).await?;
    let incomplete = UsedKey::create(&cluster).await?;
    let destroyed = UsedKey::create(&cluster).await?;
    cluster.kmsctl(&["backup", "create", "--to-store"])?;
    let arns = [&interrupted.arn, &rotated.arn, &incomplete.arn, &destroyed.arn];
    delete_for_good(&cluster, REGION, &arns).await?;

    // After a crash, the archive may continue from a new full backup, and omit entries that were not yet stored.
    wait_until_covered(&cluster, REGION).await?;
    interrupted.interrupt_recovery(&cluster).await?;
    interrupted.assert_recovers(&cluster, &[]).await?;

    let old_segments = stored_files(&region_store(&cluster, REGION), "segment")?;
    let old_file = cluster.folder().join("old.key");
    fs::copy(cluster.folder().join(REGION).join("root.key"), &old_file)?;
    let new = NewSecrets::new(&cluster, "new");
    new.begin(&cluster, &ROTATE)?;
    new.resume(&cluster, &ROTATE)?;

    let old_shares = ["--share-file", text(&shares[0]), "--share-file", text(&shares[1])];
    assert_fails(rotated.recover(&cluster, &[]), &["needs the earlier root key"]);
    rotated.assert_recovers(&cluster, &old_shares).await?;

    for segment in old_segments {
        fs::remove_file(segment)?;
    }
    let refused = incomplete.recover(&cluster, &old_shares);
    assert_fails(refused, &["before the key's deletion", "--accept-incomplete"]);
    let confirmed = ["--key-file", text(&old_file), "--accept-incomplete"];
    incomplete.assert_recovers(&cluster, &confirmed).await?;

    assert_fails(
        region(&cluster, &["destroy-deleted-keys", "--yes"]),
        &["not complete"],
    );
    assert_fails(
        destroyed.recover(&cluster, &confirmed),
        &["makes its deletion final"],
    );
    ensure_deleted(&mut any_kms(&cluster, REGION)?, &destroyed.arn).await?;
    cluster.passed();
    Ok(())
}
