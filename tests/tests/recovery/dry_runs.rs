//! Repeatedly loses a region during rotations. Each key must fail over to the region that the dry run
//! predicted, and the lost region must follow the new primary when it returns.

use anyhow::Context;
use kms_harness::calls::{SETTLED, any_kms, create_key, enabled, encrypt, replicate};
use kms_harness::cluster::Cluster;
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, disaster, primary};
use kms_harness::imports::rotate_now;
use kms_harness::ledger::decrypt;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster, rounds};
use kms_harness::wait::until;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// For each test key, the surviving regions that can use it. The first one must become primary.
const USABLE_IN: [&[&str]; 4] = [&[SUCCESSOR, THIRD], &[SUCCESSOR], &[THIRD], &[THIRD]];

/// Starts a rotation half of the time, and encrypts without waiting for it to complete.
async fn use_key(
    cluster: &Cluster,
    region: &str,
    key: &str,
    random: &mut SmallRng,
) -> anyhow::Result<Vec<u8>> {
    if random.random_bool(0.5) {
        until("a rotation to begin", SETTLED, || async {
            Ok(rotate_now(&mut any_kms(cluster, region)?, key).await?)
        })
        .await?;
    }
    encrypt(&mut any_kms(cluster, region)?, key, key.as_bytes()).await
}

/// Creates four keys in the region that will be lost: one with replicas in both survivors, one for each
/// survivor alone, and one whose replica in the successor region is pending deletion and cannot become
/// primary.
async fn keys_of_all_kinds(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let mut keys = Vec::new();
    for regions in [
        &[SUCCESSOR, THIRD][..],
        &[SUCCESSOR],
        &[THIRD],
        &[SUCCESSOR, THIRD],
    ] {
        let key = create_key(&mut any_kms(cluster, LOST)?, true).await?;
        for region in regions {
            until("ReplicateKey to succeed", SETTLED, || {
                replicate(cluster, LOST, region, &key)
            })
            .await?;
            enabled(cluster, region, &key).await?;
        }
        keys.push(key);
    }
    let last = keys.last().context("there are keys")?;
    cluster.kmsctl(&[
        "--context",
        SUCCESSOR,
        "keys",
        "schedule-deletion",
        last,
        "--days",
        "30",
    ])?;
    Ok(keys)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn each_key_fails_over_as_the_dry_run_predicts() -> anyhow::Result<()> {
    let cluster = TestCluster::start("foretold", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let (seed, mut slowest) = (u64::from(rand::random::<u32>()), Duration::ZERO);
    eprintln!("seed {seed}");
    let mut random = SmallRng::seed_from_u64(seed);
    for _ in 0..rounds(3, 20) {
        let keys = keys_of_all_kinds(&cluster).await?;
        let mut ciphertexts = Vec::new();
        for (key, regions) in keys.iter().zip(USABLE_IN) {
            ciphertexts.push((key, regions, use_key(&cluster, LOST, key, &mut random).await?));
        }
        cluster.kill_all(&cluster.nodes_of(LOST))?;
        let promote_args = ["promote", "--lost", LOST, "--to", SUCCESSOR, "--keys"];
        let predicted = disaster(
            &cluster,
            SUCCESSOR,
            &[&promote_args[..], &["--dry-run", "--although-it-answers"]].concat(),
        )?;
        let predicted_primaries = predicted["Keys"].as_array().context("a list")?;
        let mut predicted_primaries: BTreeMap<&str, &str> = predicted_primaries
            .iter()
            .filter_map(|key| Some((key["Key"].as_str()?.rsplit('/').next()?, key["Region"].as_str()?)))
            .collect();
        disaster(
            &cluster,
            SUCCESSOR,
            &[&promote_args[..], &["--yes", "--although-it-answers"]].concat(),
        )?;
        for (key, regions) in keys.iter().zip(USABLE_IN) {
            let successor = regions[0];
            assert_eq!(
                predicted_primaries.remove(key.as_str()),
                Some(successor),
                "{predicted}"
            );
            assert_eq!(primary(&cluster, successor, key).await?, successor);
            ciphertexts.push((
                key,
                regions,
                use_key(&cluster, successor, key, &mut random).await?,
            ));
        }
        let began = Instant::now();
        for node in cluster.nodes_of(LOST) {
            cluster.start(&node)?;
        }
        until(
            "all copies to follow the new primary and decrypt everything",
            SETTLED,
            || async {
                for (key, regions, ciphertext) in &ciphertexts {
                    for region in regions.iter().chain(&[LOST]) {
                        anyhow::ensure!(
                            primary(&cluster, region, key).await? == regions[0],
                            "{key} in {region}"
                        );
                        assert_eq!(
                            decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
                            key.as_bytes()
                        );
                    }
                }
                Ok(())
            },
        )
        .await?;
        slowest = slowest.max(began.elapsed());
        until("the lost region to return", SETTLED, || async {
            let shown = disaster(&cluster, SUCCESSOR, &["status"])?;
            anyhow::ensure!(shown["Losses"]["Regions"][0]["Returned"] == true, "{shown}");
            Ok(())
        })
        .await?;
        until("all keys to fail back", SETTLED, || async {
            disaster(&cluster, SUCCESSOR, &["give-back", LOST, "--yes"])
        })
        .await?;
    }
    figure(
        "failovers and failbacks",
        &format!(
            "{} rounds of seed {seed}; the slowest return took {slowest:?}",
            rounds(3, 20)
        ),
    );
    cluster.passed();
    Ok(())
}
