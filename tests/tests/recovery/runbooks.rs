//! The single commands for a lost quorum, node or replica, and the runbook for a leaked credential, work as printed.

use crate::recovery::backups::revocations::{may_list, new_caller};
use kms_harness::audit::wait_until_node_2_is_witnessed;
use kms_harness::calls::{SETTLED, any_kms, create_key, enabled, encrypt, replicate, reported};
use kms_harness::cluster::ACCOUNT;
use kms_harness::documented_commands::{run, run_line};
use kms_harness::failover::wait_until_unreachable;
use kms_harness::ledger::decrypt;
use kms_harness::operators::enable_approvals;
use kms_harness::replacement::start_new_node;
use kms_harness::restore::raft_address;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use kms_proto::kms::v1::RotateKeyOnDemandRequest;

const REGION: &str = "us-east-1";

const STEPS: &str = include_str!("../../../docs/operations/recovery-steps.md");
const RECOVER: &str = include_str!("../../../docs/runbooks/recover.md");
const LEAKED_CREDENTIAL: &str = include_str!("../../../docs/runbooks/leaked-credential.md");

/// Nodes 2 and 3 fail. Node 3 returns, and node 2 is replaced without `kmsctl setup apply`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn runbooks_regain_the_quorum_and_replace_a_node() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("page-node", &[REGION], 3).await?;
    enable_approvals(&cluster).await?;
    let nodes = cluster.nodes_of(REGION);
    let mut kms = cluster.kms(&nodes[1])?;
    let key = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key, b"kept").await?;
    wait_until_node_2_is_witnessed(&cluster).await?;

    cluster.kill_all(&nodes[1..])?;
    reported(&cluster, "no_quorum", REGION).await?;
    let status = run_line(&cluster, "kmsctl status", "", "FAILING")?;
    assert!(status.contains("has no quorum"), "{status}");
    run_line(&cluster, "kmsctl -c us-east-1 region status", "", "")?;
    cluster.start(&nodes[2])?;
    run(&cluster, RECOVER, "## Verify").await?;

    run_line(&cluster, "kmsctl -c us-east-1 region status", "", "")?;
    cluster.forget_node(&nodes[1])?;
    let new_node = start_new_node(&mut cluster, REGION).await?;
    let page = STEPS.replace("us-4.example.com:7103", &raft_address(&cluster, &new_node));
    run(&cluster, &page, "### If other nodes are down").await?;
    run(&cluster, &page, "### Acknowledge a lost audit trail").await?;
    let status = run(&cluster, RECOVER, "## Verify").await?;
    assert!(status.contains("3/3"), "{status}");
    cluster.region_ready(REGION).await?;
    assert_eq!(decrypt(&mut cluster.kms(&new_node)?, &ciphertext).await?, b"kept");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn runbook_revokes_a_leaked_access_key_in_every_region() -> anyhow::Result<()> {
    let cluster = TestCluster::start("page-leak", &THREE_REGIONS, 1).await?;
    cluster.create_administrator(ACCOUNT).await?;
    let leaked = new_caller(&cluster, "app").await?;
    enable_approvals(&cluster).await?;
    let page = LEAKED_CREDENTIAL.replace("AKIAIOSFODNN7EXAMPLE", &leaked.access_key_id);

    run(&cluster, &page, "## 1. Revoke the key and its descendants").await?;
    for region in THREE_REGIONS {
        assert!(
            !may_list(&cluster, region, &leaked).await?,
            "{region} accepts the key"
        );
    }
    let events = run(&cluster, &page, "## 2. Review what they did").await?;
    assert!(events.contains("ListKeys"), "{events}");
    run(&cluster, &page, "## 3. Replace the key").await?;
    assert!(cluster.folder().join("app.secret").is_file());
    run(&cluster, &page, "## Verify").await?;
    run(&cluster, &page, "## Undo").await?;
    assert!(!may_list(&cluster, REGION, &leaked).await?, "a deleted key works");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runbook_completes_a_rotation_without_a_lost_replica() -> anyhow::Result<()> {
    let primary = "eu-west-1";
    let cluster = TestCluster::start("page-replica", &THREE_REGIONS, 1).await?;
    enable_approvals(&cluster).await?;
    let key = create_key(&mut any_kms(&cluster, primary)?, true).await?;
    for region in THREE_REGIONS.into_iter().filter(|region| *region != primary) {
        replicate(&cluster, primary, region, &key).await?;
        enabled(&cluster, region, &key).await?;
    }
    cluster.kill_all(&cluster.nodes_of(REGION))?;
    any_kms(&cluster, primary)?
        .rotate_key_on_demand(RotateKeyOnDemandRequest { key_id: key })
        .await?;
    let rotations = || run_line(&cluster, "kmsctl -c eu-west-1 replication status", "", "");
    assert!(rotations()?.contains("pending"));
    wait_until_unreachable(&cluster).await?;
    run(&cluster, STEPS, "## Rotate without a replica").await?;
    until("the rotation", SETTLED, || async {
        let status = rotations()?;
        anyhow::ensure!(!status.contains("pending"), "{status}");
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}
