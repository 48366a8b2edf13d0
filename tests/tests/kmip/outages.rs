//! A node that cannot know whether an object exists must not report that it is absent.

use super::*;
use kms_harness::continuous_backup::{configure, in_folder, wait_until_covered};
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::seals::{assert_fails, sealed_reason};

const OTHER: &str = "eu-west-1";

async fn fails_generally(client: &mut Client, id: &str, words: &str) -> anyhow::Result<()> {
    for request in [
        on(id, Get, []),
        on(id, Destroy, []),
        item(Locate, [name("later")]),
        create(256, &[]),
    ] {
        refused(client, request, Reason::GeneralFailure, words).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sealed_or_fenced_node_never_answers_not_found() -> anyhow::Result<()> {
    let mut cluster = start("kmip-fenced", &[REGION], 1).await?;
    let node = &cluster.nodes()[0];
    let files = add_client(&cluster, "orders", "orders")?;
    let mut client = Client::connect(&cluster, node, &files).await?;
    let saved = client.add(register_key(&[1; 32], &[name("saved")])).await?;
    let backup = cluster.folder().join("kmip.backup").display().to_string();
    cluster.kmsctl(&["backup", "create", "--out", &backup])?;
    let later = client.add(create(256, &[name("later")])).await?;

    cluster.stop(node)?;
    let root_key = cluster.folder().join(REGION).join("root.key");
    let moved = cluster.folder().join("moved.key");
    std::fs::rename(&root_key, &moved)?;
    cluster.start(node)?;
    sealed_reason(&cluster, node, "root.key").await?;
    assert!(
        Client::connect(&cluster, node, &files).await.is_err(),
        "a sealed node accepts connections"
    );
    cluster.kill(node)?;
    std::fs::rename(&moved, &root_key)?;

    let restored = plan_first(&mut cluster, REGION)?;
    enable(&cluster, &restored)?;
    restore_on(&cluster, REGION, &restored, ["--from", &backup]).await?;
    let mut client = Client::connect(&cluster, &restored, &files).await?;
    fails_generally(&mut client, &later, "fenced").await?;
    cluster.kmsctl(&["--context", REGION, "region", "unfence", "--yes"])?;
    assert_eq!(client.locate(&[name("saved")]).await?, [saved.as_str()]);
    assert_eq!(client.get(&saved).await?, [1; 32]);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destroy_that_a_restore_lost_is_applied_as_a_disable() -> anyhow::Result<()> {
    let mut cluster = TestCluster::make("kmip-lost-destroy", &[REGION], 1, |_| ()).await?;
    let store = in_folder(&cluster.folder().join("backup-store"))?;
    let node = &cluster.nodes()[0];
    configure(&cluster, &store)?;
    enable(&cluster, node)?;
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;

    let files = add_client(&cluster, "orders", "orders")?;
    let mut client = Client::connect(&cluster, node, &files).await?;
    let destroyed = client.add(register_key(&[1; 32], &[])).await?;
    let kept = client.add(register_key(&[2; 32], &[])).await?;
    let backup = cluster.folder().join("kmip.backup").display().to_string();
    cluster.kmsctl(&["backup", "create", "--out", &backup])?;
    client
        .call(on(&destroyed, Revoke, [revocation_reason(2)]))
        .await?;
    client.call(on(&destroyed, Destroy, [])).await?;
    wait_until_covered(&cluster, REGION).await?;
    cluster.kill(node)?;

    let restored = plan_first(&mut cluster, REGION)?;
    configure(&cluster, &store)?;
    enable(&cluster, &restored)?;
    restore_on(&cluster, REGION, &restored, ["--from", &backup]).await?;
    assert_fails(
        cluster.kmsctl(&["region", "unfence"]),
        &["Disable KMIP object", &destroyed, "as compromised"],
    );
    let applied = cluster.kmsctl(&["disaster", "revocations", "apply", "--all"])?;
    assert!(applied.contains("applied 2 revocations"), "{applied}");
    cluster.kmsctl(&["region", "unfence", "--yes"])?;

    let mut client = Client::connect(&cluster, &restored, &files).await?;
    refused(
        &mut client,
        on(&destroyed, Get, []),
        Reason::PermissionDenied,
        "is disabled",
    )
    .await?;
    assert_eq!(client.get(&kept).await?, [2; 32]);
    let listed = cluster.kmsctl(&["kmip", "list"])?;
    assert_eq!(listed.matches("Disabled").count(), 1, "{listed}");

    cluster.kmsctl(&["kmip", "recover", &destroyed])?;
    assert_eq!(client.get(&destroyed).await?, [1; 32]);
    assert!(cluster.kmsctl(&["kmip", "list"])?.contains("Compromised"));
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn node_without_quorum_never_answers_not_found() -> anyhow::Result<()> {
    let cluster = start("kmip-quorum", &[REGION], 3).await?;
    let files = add_client(&cluster, "orders", "orders")?;
    let leader = cluster.leader(REGION).await?;
    let mut others = cluster.nodes();
    others.sort_by_key(|node| *node != leader);
    let follower = others.pop().unwrap();
    let mut client = Client::connect(&cluster, &follower, &files).await?;
    cluster.kill_all(&others)?;
    fails_generally(&mut client, UNUSED_ID, "").await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn one_of_two_regions_starts_databases_but_confirms_no_key() -> anyhow::Result<()> {
    let cluster = start("kmip-regions", &[REGION, OTHER], 1).await?;
    let resident = add_user(
        &cluster,
        "resident",
        "kms:Kmip*",
        &format!("arn:aws:kms:{OTHER}:{ACCOUNT}:kmip/local/*"),
    )?;
    let resident = issue(&cluster, ACCOUNT, "local", &resident)?;
    let files = add_client(&cluster, "orders", "orders")?;
    let here = &cluster.nodes_of(REGION)[0];
    let there = &cluster.nodes_of(OTHER)[0];
    for files in [&files, &resident] {
        until("the user to be replicated", SETTLED, || async {
            Client::connect(&cluster, there, files).await?.locate(&[]).await
        })
        .await?;
    }
    let largest = vec![7; 8_192];
    let id = until("an acknowledged object", SETTLED, || async {
        Client::connect(&cluster, here, &files)
            .await?
            .add(register_secret(&largest, &[]))
            .await
    })
    .await?;
    let first = Client::connect(&cluster, there, &resident)
        .await?
        .add(create(256, &[]))
        .await?;
    wait_for_coverage(&cluster).await?;
    cluster.kill(here)?;

    let client = &mut Client::connect(&cluster, there, &files).await?;
    assert_eq!(client.get(&id).await?, largest);
    refused(
        client,
        on(&id, Activate, []),
        Reason::GeneralFailure,
        "primary region, us-east-1",
    )
    .await?;
    // This fails whether or not the heartbeats have shown the outage yet.
    refused(
        client,
        create(256, &[name("early")]),
        Reason::GeneralFailure,
        REGION,
    )
    .await?;
    assert!(client.locate(&[name("early")]).await?.is_empty());
    refused(client, on(UNUSED_ID, Get, []), Reason::ItemNotFound, "").await?;
    refused(
        client,
        on(&id, Destroy, []),
        Reason::GeneralFailure,
        "kmsctl blocks add",
    )
    .await?;
    assert!(super::regions::mysql_start_up(client).await?.contains(&largest));

    // The objects of a user that is limited to one region need no other.
    let mut resident = Client::connect(&cluster, there, &resident).await?;
    assert_eq!(resident.locate(&[]).await?, [first]);
    resident.add(create(256, &[name("second")])).await?;
    cluster.passed();
    Ok(())
}
