//! The manual's commands take a single region from a manual backup to a restored, working region.

use super::{LOST, RECOVER, runbook_for};
use kms_harness::calls::{any_kms, create_key, encrypt};
use kms_harness::documented_commands::run;
use kms_harness::ledger::decrypt;
use kms_harness::operators::enable_approvals;
use kms_harness::replacement::start_new_node;
use kms_harness::restore::{plan_first, raft_address};
use kms_harness::test_cluster::TestCluster;

const BACKUPS: &str = include_str!("../../../../docs/operations/backups.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runbook_restores_a_single_region_from_a_backup() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("page-restore", &[LOST], 3).await?;
    enable_approvals(&cluster).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let key = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key, b"kept").await?;
    let config = cluster.node(&cluster.nodes()[0]).config().display().to_string();
    let page = BACKUPS.replace("/etc/concord/kmsd.toml", &config);
    run(&cluster, &page, "## Manual backups").await?;
    run(&cluster, &page, "## Testing a restore").await?;

    cluster.kill_all(&cluster.nodes())?;
    let first = plan_first(&mut cluster, LOST)?;
    let mut page = runbook_for(&cluster, &first);
    run(&cluster, &page, "### From a backup file").await?;
    cluster.start(&first)?;
    cluster.region_ready(LOST).await?;
    for example in ["us-2.example.com:7103", "us-3.example.com:7103"] {
        let node = start_new_node(&mut cluster, LOST).await?;
        page = page.replace(example, &raft_address(&cluster, &node));
    }
    for heading in [
        "### Add nodes to a restored region",
        "### Decide lost revocations",
        "### Lift the fence of a single region",
        "### Clean up after a restore",
    ] {
        run(&cluster, &page, heading).await?;
    }
    run(&cluster, RECOVER, "## Verify").await?;
    assert_eq!(
        decrypt(&mut any_kms(&cluster, LOST)?, &ciphertext).await?,
        b"kept"
    );
    cluster.passed();
    Ok(())
}
