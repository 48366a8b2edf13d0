//! A site loses its disks in an installation whose regions were paired, but never formed a council.

use super::GONE;
use super::scene::US;
use anyhow::{bail, ensure};
use kms_harness::calls::{SETTLED, any_kms, create_key, encrypt, kmsctl_json};
use kms_harness::demo;
use kms_harness::ledger::decrypt;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restored_site_rejoins_although_there_was_no_council() -> anyhow::Result<()> {
    let cluster = TestCluster::make("recover-no-council", &THREE_REGIONS, 1, |_| ()).await?;
    demo::configure(&cluster)?;
    cluster.bring_up().await?;

    let mut kms = any_kms(&cluster, US)?;
    let key = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key, b"kept").await?;
    until("a backup of the key", SETTLED, || async {
        cluster.kmsctl(&["-c", US, "backup", "create", "--to-store"])
    })
    .await?;

    let node = &cluster.nodes_of(US)[0];
    cluster.kill(node)?;

    // The peers' last heartbeats succeeded, but they prove nothing any more.
    let status = cluster.kmsctl(&["status"]);
    ensure!(status.is_err(), "{status:?}");

    std::fs::remove_dir_all(cluster.node(node).data())?;
    cluster.start(node)?;
    until("a plan with a restore", SETTLED, || async {
        let shown = kmsctl_json(&cluster, US, &["recover", "--dry-run"])?;
        ensure!(shown["Plan"][0]["Action"] == "restore", "{shown}");
        Ok(())
    })
    .await?;

    // The plan forms the council, but the site may miss changes, so a person decides whether it rejoins.
    let Err(refusal) = cluster.kmsctl(&["recover", "--yes", GONE]) else {
        bail!("the site rejoined unasked");
    };
    let refusal = format!("{refusal:#}");
    ensure!(refusal.contains("There was no council"), "{refusal}");

    cluster.kmsctl(&["recover", "--yes", "--accept-loss"])?;
    assert_eq!(decrypt(&mut any_kms(&cluster, US)?, &ciphertext).await?, b"kept");
    cluster.passed();
    Ok(())
}
