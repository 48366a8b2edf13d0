//! The commands of `kmsctl kmip` that manage objects.

use anyhow::{Context, ensure};
use kms_domain::vocabulary::KmipOperation::Destroy;
use kms_harness::calls::{SETTLED, create_key, reported};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::continuous_backup::{configure, in_folder, wait_until_covered};
use kms_harness::faults::move_clock;
use kms_harness::kmip::{Client, add_client, enable};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_kmip::requests::{name, on, register_key};
use serde_json::{Value, json};

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";

fn kmip(cluster: &Cluster, region: &str, line: &str) -> anyhow::Result<Value> {
    let line = format!("--context {region} --output json kmip {line}");
    Ok(serde_json::from_str(
        &cluster.kmsctl(&line.split(' ').collect::<Vec<_>>())?,
    )?)
}

async fn shows(
    cluster: &Cluster,
    region: &str,
    id: &str,
    member: &str,
    expected: Value,
) -> anyhow::Result<()> {
    until(
        &format!("{member} to be {expected} in {region}"),
        SETTLED,
        || async {
            let shown = kmip(cluster, region, &format!("show {id}"))?;
            ensure!(shown["Object"][member] == expected, "{shown}");
            Ok(())
        },
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destroyed_object_is_recovered_and_objects_move_between_regions() -> anyhow::Result<()> {
    let cluster = TestCluster::make("kmip-tools", &[US, EU], 1, |_| ()).await?;
    for node in cluster.nodes() {
        enable(&cluster, &node)?;
    }
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    let home = NodeName::new(US, 1);
    let files = add_client(&cluster, "orders", "orders")?;
    let created = until("the first confirmed object", SETTLED, || async {
        Client::connect(&cluster, &home, &files)
            .await?
            .add(register_key(&[1; 32], &[]))
            .await
    })
    .await?;
    let mut client = Client::connect(&cluster, &home, &files).await?;
    let id = client
        .add(register_key(&[7; 32], &[name("kept"), name("taken")]))
        .await?;
    client.call(on(&id, Destroy, [])).await?;
    assert!(client.get(&id).await.is_err(), "a destroyed object is readable");
    shows(&cluster, EU, &id, "State", json!("Destroyed")).await?;
    kmip(&cluster, US, "create orders taken")?;

    let kms_key = create_key(&mut cluster.kms(&home)?, true).await?;
    let kms_key = kms_key.rsplit('/').next().context("no key id")?;
    for (region, line, words) in [
        (EU, format!("recover {id}"), "primary region, us-east-1"),
        (EU, format!("promote {created} {EU}"), "primary region, us-east-1"),
        (US, format!("recover {created}"), "is not destroyed"),
        (US, format!("promote {kms_key} {EU}"), "no KMIP object"),
        (US, "show unknown".to_owned(), "kmsctl kmip list"),
        (US, "create orders taken".to_owned(), "already has the name"),
        (US, "create orders odd --bits 100".to_owned(), "128, 192 or 256"),
        (
            US,
            format!("create orders far --regions {EU}"),
            "must include this region",
        ),
    ] {
        let error = kmip(&cluster, region, &line).expect_err(&line).to_string();
        assert!(error.contains(words), "{error}");
    }

    let recovered = kmip(&cluster, US, &format!("recover {id}"))?;
    assert_eq!(recovered["DroppedNames"], json!(["taken"]), "{recovered}");
    for node in cluster.nodes() {
        shows(&cluster, &node.region, &id, "State", json!("Deactivated")).await?;
        shows(&cluster, &node.region, &id, "DeletionDate", Value::Null).await?;
        let mut client = Client::connect(&cluster, &node, &files).await?;
        assert_eq!(client.locate(&[name("kept")]).await?, [id.as_str()]);
        assert_eq!(client.get(&id).await?, [7; 32]);
    }

    // Neither region knows the other's object until one is replicated.
    kmip(&cluster, EU, &format!("create stock twin --regions {EU}"))?;
    let twin = kmip(&cluster, US, &format!("create stock twin --regions {US}"))?;
    let twin = twin["Object"]["Id"].as_str().context("no id")?;
    kmip(&cluster, US, &format!("replicate {twin} {EU}"))?;
    shows(
        &cluster,
        US,
        twin,
        "Copies",
        json!({ US: "Primary", EU: "Replica" }),
    )
    .await?;
    for line in ["list --problems", "list stock", "list --limit 2"] {
        let listed = kmip(&cluster, EU, line)?;
        assert_eq!(
            listed["Objects"].as_array().map(Vec::len),
            Some(2),
            "{line}: {listed}"
        );
    }
    until("the duplicate name to be reported", SETTLED, || async {
        let health = cluster
            .status(&NodeName::new(EU, 1))
            .await?
            .health
            .context("no health")?;
        ensure!(
            health.kmip_problems.get("DuplicateName") == Some(&2),
            "{health:?}"
        );
        Ok(())
    })
    .await?;

    reported(&cluster, "kmip_duplicate_name", EU).await?;

    kmip(&cluster, US, &format!("promote {created} {EU}"))?;
    shows(&cluster, EU, &created, "PrimaryRegion", json!(EU)).await?;

    cluster.kill(&NodeName::new(EU, 1))?;
    let abandon = || async { cluster.kmsctl(&["--context", US, "replication", "abandon", EU, "--yes"]) };
    until("the replicas to be abandoned", SETTLED, abandon).await?;
    reported(&cluster, "kmip_copy_missing", US).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn object_that_the_backup_store_lacks_is_refused_and_reported() -> anyhow::Result<()> {
    let cluster = TestCluster::make("kmip-pending", &[US], 1, |_| ()).await?;
    let (node, folder) = (NodeName::new(US, 1), cluster.folder().join("backups"));
    enable(&cluster, &node)?;
    configure(&cluster, &in_folder(&folder)?)?;
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    wait_until_covered(&cluster, US).await?;
    cluster.kmsctl(&["backup", "require", "on"])?;
    let mut client = Client::connect(&cluster, &node, &add_client(&cluster, "orders", "orders")?).await?;
    wait_until_covered(&cluster, US).await?;
    std::fs::rename(&folder, cluster.folder().join("unmounted"))?;
    let error = client.add(register_key(&[1; 32], &[])).await.unwrap_err();
    assert!(
        format!("{error:#}").contains("has not reached the backup store"),
        "{error:#}"
    );
    move_clock(&cluster, &node, 180_000)?;
    reported(&cluster, "kmip_unconfirmed", US).await?;
    cluster.kmsctl(&["backup", "require", "off", "--yes"])?;
    reported(&cluster, "backup_behind", US).await?;
    cluster.passed();
    Ok(())
}
