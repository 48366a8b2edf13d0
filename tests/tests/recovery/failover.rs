//! Failover after the loss of a whole region. Its keys get new primaries as the dry run predicted, and
//! callers in the surviving regions see no errors. The lost region follows the new primaries when it returns.
//! `scripts/bench recovery` checks the time limits.

mod break_glass;
mod cut_off;
mod excluded;
mod reports;
mod returning;

use anyhow::Context;
use aws_sdk_kms::primitives::Blob;
use kms_harness::aws_sdk::client;
use kms_harness::calls::{
    CALL, SETTLED, any_kms, confirmed, create_key, enabled, encrypt, replicate, with_id,
};
use kms_harness::client::Kms;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, disaster, kill_and_promote, primary};
use kms_harness::ledger::{decrypt, within};
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::region_links::RegionLinks;
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster, rounds};
use kms_harness::wait::{until, until_true};
use kms_proto::kms::v1::{
    EnableKeyRotationRequest, GetKeyRotationStatusRequest, ReplicateKeyRequest, RotateKeyOnDemandRequest,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tonic::Status;

/// An account whose home is the lost region.
const TENANT: &str = "444455556666";

/// Creates keys in the region that will be lost, with replicas in both others. Returns a ciphertext for each
/// key.
async fn keys_everywhere(cluster: &Cluster, count: usize) -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
    let mut workers = JoinSet::new();
    for worker in 0..8 {
        let share = count / 8 + usize::from(worker < count % 8);
        let mut kms = any_kms(cluster, LOST)?;
        workers.spawn(async move {
            let mut created = Vec::new();
            for _ in 0..share {
                let key = create_key(&mut kms, true).await?;
                for region in [SUCCESSOR, THIRD] {
                    let request = ReplicateKeyRequest {
                        key_id: key.clone(),
                        replica_region: region.to_owned(),
                        ..Default::default()
                    };
                    confirmed(&kms, request, |mut kms, request| async move {
                        kms.replicate_key(request).await
                    })
                    .await?;
                }
                let ciphertext = encrypt(&mut kms, &key, key.as_bytes()).await?;
                created.push((key, ciphertext));
            }
            anyhow::Ok(created)
        });
    }
    let mut keys = BTreeMap::new();
    while let Some(created) = workers.join_next().await {
        keys.extend(created??);
    }
    for region in [SUCCESSOR, THIRD] {
        for key in keys.keys() {
            enabled(cluster, region, key).await?;
        }
    }
    Ok(keys)
}

/// Returns the only access key of [`TENANT`] as `region` reports it.
fn access_key(cluster: &Cluster, region: &str) -> anyhow::Result<Value> {
    let command = [
        "--context",
        region,
        "--output",
        "json",
        "access-keys",
        "list",
        "--account",
        TENANT,
    ];
    let listed: Value = serde_json::from_str(&cluster.kmsctl(&command)?)?;
    let key = listed["AccessKeys"].get(0);
    Ok(key.with_context(|| format!("{listed}"))?.clone())
}

/// Background callers that encrypt and decrypt until they are stopped, and count failures.
struct Callers {
    stop: Arc<AtomicBool>,
    failed: Arc<AtomicU64>,
    total: Arc<AtomicU64>,
    tasks: JoinSet<()>,
}

impl Callers {
    fn start(cluster: &Cluster, regions: &[&str], key: &str) -> anyhow::Result<Self> {
        let mut callers = Self {
            stop: Arc::default(),
            failed: Arc::default(),
            total: Arc::default(),
            tasks: JoinSet::new(),
        };
        for region in regions {
            let mut kms = any_kms(cluster, region)?;
            let (stop, failed, total) = (
                Arc::clone(&callers.stop),
                Arc::clone(&callers.failed),
                Arc::clone(&callers.total),
            );
            let key = key.to_owned();
            callers.tasks.spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let call = async {
                        let ciphertext = encrypt(&mut kms, &key, b"meanwhile").await?;
                        decrypt(&mut kms, &ciphertext).await.map(drop)
                    };
                    if let Err(error) = call.await {
                        eprintln!("a call failed meanwhile: {error:#}");
                        failed.fetch_add(1, Ordering::Relaxed);
                    }
                    total.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            });
        }
        Ok(callers)
    }

    /// Stops the callers once they have made a few more calls, and fails if any call has failed.
    async fn end(self) -> anyhow::Result<()> {
        let total = || self.total.load(Ordering::Relaxed);
        let wanted = total() + 20;
        until_true("more calls", SETTLED, || async { total() >= wanted }).await?;
        self.stop.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        let failed = self.failed.load(Ordering::Relaxed);
        anyhow::ensure!(failed == 0, "{failed} of {} calls failed", total());
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_fail_over_and_the_lost_region_follows_on_return() -> anyhow::Result<()> {
    let cluster = TestCluster::start("disaster", &THREE_REGIONS, 3).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let keys = keys_everywhere(&cluster, rounds(48, 1_000)).await?;
    let alone = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    replicate(&cluster, LOST, SUCCESSOR, &alone).await?;
    let elsewhere = create_key(&mut any_kms(&cluster, THIRD)?, true).await?;
    replicate(&cluster, THIRD, SUCCESSOR, &elsewhere).await?;
    enabled(&cluster, SUCCESSOR, &elsewhere).await?;

    cluster.kmsctl(&[
        "--context",
        LOST,
        "accounts",
        "create",
        TENANT,
        "--name",
        "tenant",
    ])?;
    cluster.kmsctl(&[
        "--context",
        LOST,
        "access-keys",
        "create",
        TENANT,
        "app",
        "--secret-out",
        "-",
    ])?;
    for region in [SUCCESSOR, THIRD] {
        until("the access key to arrive", SETTLED, || async {
            access_key(&cluster, region)
        })
        .await?;
    }

    let aws = client(&cluster, THIRD, &cluster.create_administrator(ACCOUNT).await?)?;

    // A dry run writes nothing. It is repeated if background work, such as a pulse, wrote to the log
    // meanwhile.
    let promote_args = ["promote", "--lost", LOST, "--to", SUCCESSOR, "--keys"];
    let predicted = until("a dry run that leaves the log unchanged", SETTLED, || async {
        let before = cluster.same_state_hash(SUCCESSOR, SETTLED).await?;
        let predicted = disaster(
            &cluster,
            SUCCESSOR,
            &[&promote_args[..], &["--dry-run", "--although-it-answers"]].concat(),
        )
        .unwrap();
        let after = cluster.same_state_hash(SUCCESSOR, SETTLED).await?;
        anyhow::ensure!(before == after, "the state went from {before:?} to {after:?}");
        Ok(predicted)
    })
    .await?;
    assert_eq!(predicted["Successors"][0]["Keys"], keys.len() + 1, "{predicted}");
    let refused = disaster(&cluster, SUCCESSOR, &[&promote_args[..], &["--yes"]].concat()).unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("us-east-1 is reachable: move its keys"),
        "{refused}"
    );

    let some = keys.keys().next().context("there are keys")?;
    let callers = Callers::start(&cluster, &[SUCCESSOR, THIRD], some)?;
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let seen = predicted["Resolution"].to_string();
    let go = [
        "--yes",
        "--reason",
        "INC-4211",
        "--although-it-answers",
        "--expect",
        &seen,
    ];
    let done = disaster(&cluster, SUCCESSOR, &[&promote_args[..], &go].concat())?;
    assert_eq!(
        (&done["Successors"], &done["Keys"]),
        (&predicted["Successors"], &predicted["Keys"])
    );
    for key in keys.keys().chain([&alone]) {
        assert_eq!(primary(&cluster, SUCCESSOR, key).await?, SUCCESSOR);
    }
    callers.end().await?;
    let decrypted = aws
        .decrypt()
        .ciphertext_blob(Blob::new(keys[some].clone()))
        .send()
        .await?;
    assert_eq!(decrypted.plaintext, Some(Blob::new(some.as_bytes())));
    let stale = disaster(&cluster, SUCCESSOR, &[&promote_args[..], &go].concat()).unwrap_err();
    assert!(stale.to_string().contains("since the plan was shown"), "{stale}");
    let records = cluster.kmsctl(&[
        "--context",
        SUCCESSOR,
        "audit",
        "search",
        "--lines",
        "--event",
        "PromoteAfterLoss",
    ])?;
    let is_it = |line: &str| {
        line.contains("INC-4211") && line.contains("\"Operator\"") && !line.contains("errorCode")
    };
    assert!(records.lines().any(is_it), "{records}");
    until("the metric to show the resolution", SETTLED, || async {
        let resolution = gauge(
            &cluster,
            &cluster.leader(SUCCESSOR).await?,
            "kms_council_resolution",
        )?;
        anyhow::ensure!(
            Some(resolution) == done["Resolution"].as_f64(),
            "it is {resolution}"
        );
        Ok(())
    })
    .await?;
    let again = disaster(
        &cluster,
        SUCCESSOR,
        &["promote", "--lost", LOST, "--yes", "--although-it-answers"],
    )
    .unwrap_err();
    assert!(again.to_string().contains("nothing is left to do"), "{again}");

    // The new primary can replicate and rotate its keys.
    let mut successor = any_kms(&cluster, SUCCESSOR)?;
    replicate(&cluster, SUCCESSOR, THIRD, &alone).await?;
    let request = RotateKeyOnDemandRequest { key_id: some.clone() };
    let old = encrypt(&mut successor, some, b"x").await?;
    confirmed(&successor, request, |mut kms, request| async move {
        kms.rotate_key_on_demand(request).await
    })
    .await?;
    until("the rotation to complete", SETTLED, || async {
        let shown = cluster.kmsctl(&[
            "--context",
            SUCCESSOR,
            "--output",
            "json",
            "rotation",
            "list",
            some,
        ])?;
        anyhow::ensure!(shown.contains("ON_DEMAND"), "{shown}");
        Ok(())
    })
    .await?;
    let new = encrypt(&mut successor, some, b"y").await?;

    // A key that the failover did not affect can still move.
    cluster.kmsctl(&["--context", THIRD, "promote", &elsewhere, SUCCESSOR, "--wait=60s"])?;

    // The lost region's accounts and access keys have also failed over, and can be changed in the successor.
    let id = access_key(&cluster, SUCCESSOR)?["AccessKeyId"].clone();
    let id = id.as_str().context("it has an id")?;
    until("the access key to have another home", SETTLED, || async {
        cluster.kmsctl(&["--context", SUCCESSOR, "access-keys", "disable", id])
    })
    .await?;
    cluster.kmsctl(&["--context", SUCCESSOR, "accounts", "disable", TENANT])?;

    // The lost region returns and follows the new primaries.
    for node in cluster.nodes_of(LOST) {
        cluster.start(&node)?;
    }
    cluster.region_ready(LOST).await?;
    for key in keys.keys().chain([&alone]) {
        until("the returned region to follow", SETTLED, || async {
            let primary = primary(&cluster, LOST, key).await?;
            anyhow::ensure!(primary == SUCCESSOR, "the primary of {key} is in {primary}");
            Ok(())
        })
        .await?;
    }
    until(
        "the returned region to decrypt newer ciphertexts",
        SETTLED,
        || async {
            let mut kms = any_kms(&cluster, LOST)?;
            for ciphertext in [&old, &new] {
                decrypt(&mut kms, ciphertext).await?;
            }
            Ok(())
        },
    )
    .await?;
    for (key, ciphertext) in &keys {
        for region in THREE_REGIONS {
            let plaintext = decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?;
            assert_eq!(plaintext, key.as_bytes());
        }
    }
    until(
        "the returned region to refuse the access key",
        SETTLED,
        || async {
            let key = access_key(&cluster, LOST)?;
            anyhow::ensure!(key["Status"] == "Inactive", "{key}");
            Ok(())
        },
    )
    .await?;
    until("the return to be recorded", SETTLED, || async {
        let shown = disaster(&cluster, SUCCESSOR, &["status"])?;
        let losses = &shown["Losses"];
        let followed = losses["Waiting"].as_u64().unwrap_or_default() == 0;
        anyhow::ensure!(losses["Regions"][0]["Returned"] == true && followed, "{shown}");
        Ok(())
    })
    .await?;
    let node = NodeName::new(LOST, 1);
    assert!(cluster.node(&node).running().is_some());
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn concurrent_failovers_agree_when_a_leader_dies_midway() -> anyhow::Result<()> {
    let cluster = TestCluster::start_with("two-heirs", &THREE_REGIONS, 3, |plan| {
        plan.regions.insert(LOST.to_owned(), [1].into());
    })
    .await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let keys = keys_everywhere(&cluster, 60).await?;
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let leader = wait_for_leader(&cluster, SUCCESSOR).await?;
    std::thread::scope(|scope| {
        for successor in [SUCCESSOR, THIRD] {
            let cluster = &cluster;
            scope.spawn(move || {
                let promote_args = [
                    "promote",
                    "--lost",
                    LOST,
                    "--to",
                    successor,
                    "--yes",
                    "--although-it-answers",
                ];
                // One command may fail because the other won the race, or because the leader was killed.
                if let Err(error) = disaster(cluster, successor, &promote_args) {
                    eprintln!("{error:#}");
                }
            });
        }
        std::thread::sleep(Duration::from_millis(300));
        cluster.kill(&leader)
    })?;
    let mut successors = BTreeMap::new();
    for key in keys.keys() {
        let successor = until("a key to have one primary", SETTLED, || async {
            let (here, there) = (
                primary(&cluster, SUCCESSOR, key).await?,
                primary(&cluster, THIRD, key).await?,
            );
            anyhow::ensure!(
                here == there && here != LOST,
                "the regions report {here} and {there} as the primary of {key}"
            );
            Ok(here)
        })
        .await?;
        *successors.entry(successor).or_insert(0) += 1;
    }
    assert_eq!(
        successors.len(),
        1,
        "all keys must have the same successor: {successors:?}"
    );
    cluster.start(&leader)?;
    cluster.passed();
    Ok(())
}
