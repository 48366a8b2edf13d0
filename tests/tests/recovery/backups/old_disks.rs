//! All disks of a region are put back, and nobody has told it.

use super::*;
use kms_tests::region_links::RegionLinks;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_on_old_copies_of_all_its_disks_is_refused_and_uses_no_key() -> anyhow::Result<()> {
    let few = |plan: &mut Plan| {
        for region in &THREE_REGIONS[1..] {
            plan.regions.insert((*region).to_owned(), BTreeSet::from([1]));
        }
    };
    let cluster = TestCluster::start_with("old-disks", &THREE_REGIONS, 3, few).await?;
    let links = RegionLinks::between(&cluster).await?;
    let key = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    replicate(&cluster, LOST, OTHER, &key).await?;
    let nodes = cluster.nodes_of(LOST);
    let copy_of = |node: &NodeName| cluster.node(node).data().with_extension("old");
    let newest_of = |node: &NodeName| cluster.node(node).data().with_extension("newest");
    cluster.kill_all(&nodes)?;
    for node in &nodes {
        copy_folder(&cluster.node(node).data(), &copy_of(node))?;
        cluster.start(node)?;
    }
    cluster.region_ready(LOST).await?;
    // Others hear of what is newer than the copies.
    for _ in 0..10 {
        create_key(&mut any_kms(&cluster, LOST)?, false).await?;
    }
    let length = cluster.status(&cluster.leader(LOST).await?).await?.last_log_index;
    until("the others to have heard of it", SETTLED, || async {
        for region in &THREE_REGIONS[1..] {
            let peers = json(&cluster, region, &["region", "peers"])?;
            let pairs = peers["Pairs"].as_array().context("it has pairs")?;
            let pair = pairs.iter().find(|pair| pair["Identity"]["Name"] == LOST);
            let heard = pair.context("the region is one")?["Greeting"]["LogIndex"].as_u64();
            anyhow::ensure!(heard >= Some(length), "{peers}");
        }
        Ok(())
    })
    .await?;

    // One of the two others is silent, and the last has been down, too.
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
        until("the old copies to be named", SETTLED, || async {
            let told = json(&cluster, region, &command)?.to_string();
            anyhow::ensure!(told.contains("old copies of its disks"), "{told}");
            Ok(())
        })
        .await
    };
    let began = Instant::now();
    shows(OTHER, ["region", "peers"]).await?;
    until("the region to use no key", SETTLED, || async {
        let refused = encrypt(&mut any_kms(&cluster, LOST)?, &key, b"x").await;
        let refused = refused.err().context("it encrypts")?.to_string();
        anyhow::ensure!(refused.contains("is fenced"), "{refused}");
        Ok(())
    })
    .await?;
    figure(
        "old disks of a region found out",
        &format!("{:?}", began.elapsed()),
    );
    assert!(began.elapsed() < Duration::from_secs(10));
    links.mend(THREE_REGIONS[2]);
    shows(THREE_REGIONS[2], ["region", "peers"]).await?;

    // With the newest disks it is what it was, whatever others have said of the copies.
    cluster.kill_all(&nodes)?;
    for node in &nodes {
        std::fs::remove_dir_all(cluster.node(node).data())?;
        std::fs::rename(newest_of(node), cluster.node(node).data())?;
        cluster.start(node)?;
    }
    cluster.region_ready(LOST).await?;
    until("the others to find nothing wrong with it", SETTLED, || async {
        let told = cluster.kmsctl(&["--context", OTHER, "region", "peers"])?;
        anyhow::ensure!(!told.contains("old copies"), "{told}");
        Ok(())
    })
    .await?;
    encrypt(&mut any_kms(&cluster, LOST)?, &key, b"x").await?;
    cluster.passed();
    Ok(())
}
