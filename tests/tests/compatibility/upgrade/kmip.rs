//! An upgraded region shares KMIP objects with one that still runs the previous release.

use super::{EAST, PREVIOUS, WEST, released_binary, restart_with_binary, start_released};
use kms_harness::cluster::ACCOUNT;
use kms_harness::kmip::{Client, add_client, enable, wait_for_coverage};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_kmip::KmipOperation::Activate;
use kms_kmip::requests::{import, name, on, register_key};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn objects_are_shared_with_the_previous_release_and_survive_an_outage() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    let cluster = TestCluster::make("old_kmip_peer", &[EAST, WEST], 1, |_| ()).await?;
    let [east, west] = [EAST, WEST].map(|region| NodeName::new(region, 1));
    enable(&cluster, &east)?;
    enable(&cluster, &west)?;
    start_released(&cluster, &packed, &cluster.nodes_of(EAST))?;
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    let files = add_client(&cluster, "orders", "orders")?;
    let (released, current) = (
        &mut Client::connect(&cluster, &east, &files).await?,
        &mut Client::connect(&cluster, &west, &files).await?,
    );
    // Until a heartbeat shows the peer's coverage, a new name fails with a retryable error.
    wait_for_coverage(&cluster).await?;

    let ids = [
        released.add(register_key(&[1; 32], &[name("old")])).await?,
        current.add(register_key(&[2; 32], &[name("new")])).await?,
    ];
    for client in [released, &mut *current] {
        assert_eq!(client.locate(&[]).await?, ids);
        assert!(client.locate(&[name("free")]).await?.is_empty());
        assert_eq!(
            [client.get(&ids[0]).await?, client.get(&ids[1]).await?],
            [[1; 32], [2; 32]]
        );
    }
    current.call(on(&ids[0], Activate, [])).await?;

    restart_with_binary(&cluster, &east, &cluster.binaries().kmsd).await?;
    cluster.kmsctl(&["--context", EAST, "region", "raise-feature-level", "--yes"])?;
    wait_for_coverage(&cluster).await?;
    current.call(import("150", &register_key(&[3; 32], &[]))).await?;
    cluster.kill(&east)?;
    assert_eq!(current.locate(&[]).await?, [&ids[0], &ids[1], "150"]);
    cluster.passed();
    Ok(())
}
