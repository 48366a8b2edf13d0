//! Sends SIGKILL to all nodes of all regions under load. Every acknowledged write must survive the restart.

use kms_harness::calls::{any_kms, create_key, enabled, encrypt, replicate, same_state_hash};
use kms_harness::ledger::{Writers, count, decrypt, verify};
use kms_harness::summary::figure;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster, rounds};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_all_nodes_loses_no_acknowledged_write() -> anyhow::Result<()> {
    let cluster = TestCluster::start("crash", &THREE_REGIONS, 3).await?;
    let [first, others @ ..] = THREE_REGIONS;
    let key = create_key(&mut any_kms(&cluster, first)?, true).await?;
    for other in others {
        replicate(&cluster, first, other, &key).await?;
    }
    let ciphertext = encrypt(&mut any_kms(&cluster, first)?, &key, b"shared").await?;
    for round in 0..rounds(1, 10) {
        let mut writers = Vec::new();
        for region in THREE_REGIONS {
            writers.push(Writers::start(&cluster, region, 3).await?);
        }
        for of_region in &mut writers {
            of_region.complete_rounds(20).await?;
        }
        cluster.kill_all(&cluster.nodes())?;
        let mut acknowledged = Vec::new();
        for of_region in writers {
            acknowledged.push(of_region.stop().await?);
        }
        cluster.start_all()?;
        for (region, acknowledged) in THREE_REGIONS.iter().zip(&acknowledged) {
            cluster.region_ready(region).await?;
            for node in cluster.nodes_of(region) {
                verify(&cluster, &node, acknowledged).await?;
                assert_eq!(decrypt(&mut cluster.kms(&node)?, &ciphertext).await?, b"shared");
            }
            enabled(&cluster, region, &key).await?;
            same_state_hash(&cluster, region).await?;
        }
        let kept: u64 = acknowledged.iter().map(|p| count(p)).sum();
        figure(
            "kill -9 of all",
            &format!("round {round}: {kept} acknowledged writes kept"),
        );
    }
    cluster.passed();
    Ok(())
}
