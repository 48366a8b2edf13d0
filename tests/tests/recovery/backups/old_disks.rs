//! A region that starts from old copies of all its disks is detected by its peers, and fences itself.

use super::*;
use kms_harness::region_links::RegionLinks;
use kms_harness::replacement::wait_for_leader;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_on_old_copies_of_all_disks_is_fenced() -> anyhow::Result<()> {
    let one_node_peers = |plan: &mut Plan| {
        for region in &THREE_REGIONS[1..] {
            plan.regions.insert((*region).to_owned(), BTreeSet::from([1]));
        }
    };
    let cluster = TestCluster::start_with("old-disks", &THREE_REGIONS, 3, one_node_peers).await?;
    let links = RegionLinks::between(&cluster).await?;
    let key = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    replicate(&cluster, LOST, OTHER, &key).await?;
    let credentials = cluster.create_administrator(ACCOUNT).await?;
    let nodes = cluster.nodes_of(LOST);
    let copy_of = |node: &NodeName| cluster.node(node).data().with_extension("old");
    let newest_of = |node: &NodeName| cluster.node(node).data().with_extension("newest");
    cluster.kill_all(&nodes)?;
    for node in &nodes {
        copy_folder(&cluster.node(node).data(), &copy_of(node))?;
        cluster.start(node)?;
    }
    cluster.region_ready(LOST).await?;
    // Let the peers see a log position beyond that of the copies.
    for _ in 0..10 {
        create_key(&mut any_kms(&cluster, LOST)?, false).await?;
    }
    let length = status(&cluster, &wait_for_leader(&cluster, LOST).await?)
        .await?
        .last_log_index;
    until("the peers to see the new log position", SETTLED, || async {
        for region in &THREE_REGIONS[1..] {
            let peers = json(&cluster, region, &["region", "peers"])?;
            let pairs = peers["Pairs"].as_array().context("it has pairs")?;
            let pair = pairs.iter().find(|pair| pair["Identity"]["Name"] == LOST);
            let seen_index = pair.context("the region is not a peer")?["Greeting"]["LogIndex"].as_u64();
            anyhow::ensure!(seen_index >= Some(length), "{peers}");
        }
        Ok(())
    })
    .await?;

    // One peer is cut off, and the other must remember the position across a restart.
    links.cut_off(THREE_REGIONS[2]);
    cluster.kill_all(&nodes)?;
    let witness = NodeName::new(OTHER, 1);
    cluster.kill(&witness)?;
    cluster.start(&witness)?;
    cluster.region_ready(OTHER).await?;
    for node in &nodes {
        std::fs::rename(cluster.node(node).data(), newest_of(node))?;
        std::fs::rename(copy_of(node), cluster.node(node).data())?;
        cluster.start(node)?;
    }
    cluster.region_ready(LOST).await?;
    let shows = async |region: &str, command: [&str; 2]| {
        until("the rollback to be reported", SETTLED, || async {
            let output = json(&cluster, region, &command)?.to_string();
            anyhow::ensure!(output.contains("old copies of its disks"), "{output}");
            Ok(())
        })
        .await
    };
    shows(OTHER, ["region", "peers"]).await?;
    until("the region to be fenced", SETTLED, || async {
        let refused = encrypt(&mut any_kms(&cluster, LOST)?, &key, b"x").await;
        let refused = refused.err().context("it encrypts")?.to_string();
        anyhow::ensure!(refused.contains("is fenced"), "{refused}");
        Ok(())
    })
    .await?;
    let refused = client(&cluster, LOST, &credentials)?
        .disable_key()
        .key_id(&key)
        .send()
        .await;
    assert_eq!(refused.unwrap_err().code(), Some("KeyUnavailableException"));
    links.repair(THREE_REGIONS[2]);
    shows(THREE_REGIONS[2], ["region", "peers"]).await?;

    // With its newest disks the region serves again, although the peers rejected the copies.
    cluster.kill_all(&nodes)?;
    for node in &nodes {
        std::fs::remove_dir_all(cluster.node(node).data())?;
        std::fs::rename(newest_of(node), cluster.node(node).data())?;
        cluster.start(node)?;
    }
    cluster.region_ready(LOST).await?;
    until("the peers to accept the region", SETTLED, || async {
        let output = cluster.kmsctl(&["--context", OTHER, "region", "peers"])?;
        anyhow::ensure!(!output.contains("old copies"), "{output}");
        Ok(())
    })
    .await?;
    encrypt(&mut any_kms(&cluster, LOST)?, &key, b"x").await?;
    cluster.passed();
    Ok(())
}
