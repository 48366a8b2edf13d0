//! Backups from released versions can be restored. `tests/backups` has one of each format.

use super::{LOST, json, restore};
use kms_harness::calls::{any_kms, iam};
use kms_harness::files::write_private;
use kms_harness::ledger::decrypt;
use kms_harness::test_cluster::TestCluster;
use std::fs;
use std::path::Path;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_each_format_restores() -> anyhow::Result<()> {
    let mut restored = 0;
    for entry in Path::new(env!("CARGO_MANIFEST_DIR")).join("backups").read_dir()? {
        let kept = entry?.path();
        if !kept.is_dir() {
            continue;
        }
        let mut cluster =
            TestCluster::make("released", &[LOST], 1, |plan| plan.cluster = "local".into()).await?;
        write_private(
            &cluster.folder().join(LOST).join("root.key"),
            &fs::read(kept.join("root.key"))?,
        )?;
        restore(
            &mut cluster,
            LOST,
            ["--from", &kept.join("region.backup").to_string_lossy()],
        )
        .await?;
        json(&cluster, LOST, &["region", "unfence", "--yes"])?;
        for name in ["first.sealed", "rotated.sealed"] {
            let ciphertext = fs::read(kept.join(name))?;
            assert_eq!(
                decrypt(&mut any_kms(&cluster, LOST)?, &ciphertext).await?,
                b"kept"
            );
        }
        let app = iam(&cluster, LOST, &["GetUser", "UserName=app"])?;
        let app = app["User"]["Arn"].as_str().unwrap();
        let output = cluster.kmsctl(&["policy", "simulate", "alias/kept", "Decrypt", "--as", app])?;
        assert!(output.contains("allowed by a grant"), "{output}");
        cluster.passed();
        restored += 1;
    }
    assert!(restored > 0);
    Ok(())
}
