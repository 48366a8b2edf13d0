//! A region is lost with all its nodes: others decide for its keys within seconds, as was foretold, and nobody who encrypts there
//! notices. It returns, and follows.

use crate::aws_rust::client;
use crate::logging::metrics;
use crate::support::{CALL, SETTLED, any_kms, create_key, describe, enabled, encrypt, replicate, with_id};
use anyhow::Context;
use aws_sdk_kms::primitives::Blob;
use kms_proto::kms::v1::{
    EnableKeyRotationRequest, GetKeyRotationStatusRequest, ReplicateKeyRequest, RotateKeyOnDemandRequest,
};
use kms_tests::client::Kms;
use kms_tests::cluster::{ACCOUNT, Cluster};
use kms_tests::ledger::{decrypt, within};
use kms_tests::names::NodeName;
use kms_tests::region_links::RegionLinks;
use kms_tests::summary::figure;
use kms_tests::test_cluster::{THREE_REGIONS, TestCluster, rounds};
use kms_tests::wait::until;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tonic::Status;

pub(crate) const LOST: &str = "us-east-1";
pub(crate) const HEIR: &str = "eu-west-1";
pub(crate) const THIRD: &str = "ap-southeast-1";

/// An account that has its home in the region that is lost.
const TENANT: &str = "444455556666";

/// Longest time from the command to a primary for every key, with all other tests' load on two processors.
const PROMOTED_WITHIN: Duration = Duration::from_secs(20);

/// Longest time from the start of the lost region to its following for every key.
pub(crate) const RETURNED_WITHIN: Duration = Duration::from_secs(30);

pub(crate) fn disaster(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    let command = [&["--context", region, "--output", "json", "disaster"], arguments].concat();
    Ok(serde_json::from_str(&cluster.kmsctl(&command)?)?)
}

/// Makes keys in a region, each with a replica in both others, and a ciphertext of each.
async fn keys_everywhere(cluster: &Cluster, count: usize) -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
    let mut making = JoinSet::new();
    for worker in 0..8 {
        let share = count / 8 + usize::from(worker < count % 8);
        let mut kms = any_kms(cluster, LOST)?;
        making.spawn(async move {
            let mut made = Vec::new();
            for _ in 0..share {
                let key = create_key(&mut kms, true).await?;
                for region in [HEIR, THIRD] {
                    let request = ReplicateKeyRequest {
                        key_id: key.clone(),
                        replica_region: region.to_owned(),
                        ..Default::default()
                    };
                    kms.replicate_key(within(request, CALL)).await?;
                }
                let ciphertext = encrypt(&mut kms, &key, key.as_bytes()).await?;
                made.push((key, ciphertext));
            }
            anyhow::Ok(made)
        });
    }
    let mut keys = BTreeMap::new();
    while let Some(made) = making.join_next().await {
        keys.extend(made??);
    }
    for region in [HEIR, THIRD] {
        for key in keys.keys() {
            enabled(cluster, region, key).await?;
        }
    }
    Ok(keys)
}

/// The region that decides for a key, as a region knows it.
pub(crate) async fn primary(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<String> {
    let metadata = describe(&mut any_kms(cluster, region)?, key).await?;
    let set = metadata
        .multi_region_configuration
        .context("a multi-Region key")?;
    Ok(set.primary_key.context("it has a primary")?.region)
}

fn gauge(cluster: &Cluster, node: &NodeName, name: &str) -> anyhow::Result<String> {
    let all = metrics(cluster, node)?;
    let value = all
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.context("there is no such metric")?.to_owned())
}

/// What a region says of the one access key of [`TENANT`].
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

/// Encrypts and decrypts in a region until it is told to stop; counts what fails.
struct Callers {
    stop: Arc<AtomicBool>,
    failed: Arc<AtomicU64>,
    made: Arc<AtomicU64>,
    tasks: JoinSet<()>,
}

impl Callers {
    fn start(cluster: &Cluster, regions: &[&str], key: &str) -> anyhow::Result<Self> {
        let mut callers = Self {
            stop: Arc::default(),
            failed: Arc::default(),
            made: Arc::default(),
            tasks: JoinSet::new(),
        };
        for region in regions {
            let mut kms = any_kms(cluster, region)?;
            let (stop, failed, made) = (
                Arc::clone(&callers.stop),
                Arc::clone(&callers.failed),
                Arc::clone(&callers.made),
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
                    made.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            });
        }
        Ok(callers)
    }

    async fn end(self) -> (u64, u64) {
        self.stop.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        (
            self.made.load(Ordering::Relaxed),
            self.failed.load(Ordering::Relaxed),
        )
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_region_takes_the_keys_of_a_lost_one_and_it_follows_when_it_returns() -> anyhow::Result<()> {
    let cluster = TestCluster::start("disaster", &THREE_REGIONS, 3).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let keys = keys_everywhere(&cluster, rounds(200, 1_000)).await?;
    let alone = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    replicate(&cluster, LOST, HEIR, &alone).await?;
    let elsewhere = create_key(&mut any_kms(&cluster, THIRD)?, true).await?;
    replicate(&cluster, THIRD, HEIR, &elsewhere).await?;
    enabled(&cluster, HEIR, &elsewhere).await?;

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
    for region in [HEIR, THIRD] {
        until("the access key to arrive", SETTLED, || async {
            access_key(&cluster, region)
        })
        .await?;
    }

    let aws = client(&cluster, THIRD, &cluster.make_administrator(ACCOUNT).await?)?;

    // What is foretold changes nothing.
    let before = cluster.same_state_hash(HEIR, SETTLED).await?;
    let ask = ["promote", "--lost", LOST, "--to", HEIR, "--keys"];
    let foretold = disaster(&cluster, HEIR, &[&ask[..], &["--dry-run"]].concat())?;
    assert_eq!(before, cluster.same_state_hash(HEIR, SETTLED).await?);
    assert_eq!(foretold["Successors"][0]["Keys"], keys.len() + 1, "{foretold}");
    let refused = disaster(&cluster, HEIR, &[&ask[..], &["--yes"]].concat()).unwrap_err();
    assert!(
        refused.to_string().contains("us-east-1 answers: move its keys"),
        "{refused}"
    );

    let some = keys.keys().next().context("there are keys")?;
    let callers = Callers::start(&cluster, &[HEIR, THIRD], some)?;
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let began = Instant::now();
    let seen = foretold["Resolution"].to_string();
    let go = [
        "--yes",
        "--reason",
        "INC-4211",
        "--although-it-answers",
        "--expect",
        &seen,
    ];
    let done = disaster(&cluster, HEIR, &[&ask[..], &go].concat())?;
    let took = began.elapsed();
    figure(
        "promotion after a loss",
        &format!("{} keys in {took:?}", keys.len()),
    );
    assert!(took < PROMOTED_WITHIN, "{took:?}");
    assert_eq!(
        (&done["Successors"], &done["Keys"]),
        (&foretold["Successors"], &foretold["Keys"])
    );
    for key in keys.keys().chain([&alone]) {
        assert_eq!(primary(&cluster, HEIR, key).await?, HEIR);
    }
    let (made, failed) = callers.end().await;
    assert!(made > 20 && failed == 0, "{failed} of {made} calls failed");
    let opened = aws
        .decrypt()
        .ciphertext_blob(Blob::new(keys[some].clone()))
        .send()
        .await?;
    assert_eq!(opened.plaintext, Some(Blob::new(some.as_bytes())));
    let stale = disaster(&cluster, HEIR, &[&ask[..], &go].concat()).unwrap_err();
    assert!(stale.to_string().contains("since you looked"), "{stale}");
    let records = cluster.kmsctl(&[
        "--context",
        HEIR,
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
    let resolution = gauge(&cluster, &cluster.leader(HEIR).await?, "kms_council_resolution")?;
    assert_eq!(resolution, done["Resolution"].to_string());
    let again = disaster(
        &cluster,
        HEIR,
        &["promote", "--lost", LOST, "--yes", "--although-it-answers"],
    )
    .unwrap_err();
    assert!(again.to_string().contains("nothing is left to do"), "{again}");

    // The new primary does what a primary does.
    let mut heir = any_kms(&cluster, HEIR)?;
    replicate(&cluster, HEIR, THIRD, &alone).await?;
    let request = RotateKeyOnDemandRequest { key_id: some.clone() };
    let old = encrypt(&mut heir, some, b"x").await?;
    heir.rotate_key_on_demand(within(request, CALL)).await?;
    until("the rotation to complete", SETTLED, || async {
        let shown = cluster.kmsctl(&["--context", HEIR, "--output", "json", "rotation", "list", some])?;
        anyhow::ensure!(shown.contains("ON_DEMAND"), "{shown}");
        Ok(())
    })
    .await?;
    let new = encrypt(&mut heir, some, b"y").await?;

    // A key that was never in danger moves as before.
    cluster.kmsctl(&["--context", THIRD, "promote", &elsewhere, HEIR, "--wait=60s"])?;

    // So are accounts and their access keys, whose home was lost.
    let id = access_key(&cluster, HEIR)?["AccessKeyId"].clone();
    let id = id.as_str().context("it has an id")?;
    until("the access key to have another home", SETTLED, || async {
        cluster.kmsctl(&["--context", HEIR, "access-keys", "disable", id])
    })
    .await?;
    cluster.kmsctl(&["--context", HEIR, "accounts", "disable", TENANT])?;

    // The lost region returns, and follows.
    for node in cluster.nodes_of(LOST) {
        cluster.start(&node)?;
    }
    let began = Instant::now();
    cluster.region_ready(LOST).await?;
    for key in keys.keys().chain([&alone]) {
        until("the returned region to follow", RETURNED_WITHIN, || async {
            let primary = primary(&cluster, LOST, key).await?;
            anyhow::ensure!(primary == HEIR, "{key} is {primary}'s");
            Ok(())
        })
        .await?;
    }
    figure(
        "return after a loss",
        &format!("{} keys in {:?}", keys.len(), began.elapsed()),
    );
    assert!(began.elapsed() < RETURNED_WITHIN, "{:?}", began.elapsed());
    until("what was encrypted meanwhile to arrive", SETTLED, || async {
        let mut kms = any_kms(&cluster, LOST)?;
        for ciphertext in [&old, &new] {
            decrypt(&mut kms, ciphertext).await?;
        }
        Ok(())
    })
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
    until("the return to be noted", SETTLED, || async {
        let shown = disaster(&cluster, HEIR, &["status"])?;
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
async fn two_regions_that_take_over_at_once_agree_although_a_leader_dies_half_way() -> anyhow::Result<()> {
    let cluster = TestCluster::start("two-heirs", &THREE_REGIONS, 3).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let keys = keys_everywhere(&cluster, 60).await?;
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let leader = cluster.leader(HEIR).await?;
    std::thread::scope(|scope| {
        for heir in [HEIR, THIRD] {
            let cluster = &cluster;
            scope.spawn(move || {
                let ask = [
                    "promote",
                    "--lost",
                    LOST,
                    "--to",
                    heir,
                    "--yes",
                    "--although-it-answers",
                ];
                // One of them is told that the other was first, or dies with the leader.
                if let Err(error) = disaster(cluster, heir, &ask) {
                    eprintln!("{error:#}");
                }
            });
        }
        std::thread::sleep(Duration::from_millis(300));
        cluster.kill(&leader)
    })?;
    let mut heirs = BTreeMap::new();
    for key in keys.keys() {
        let heir = until("a key to have one primary", SETTLED, || async {
            let (here, there) = (
                primary(&cluster, HEIR, key).await?,
                primary(&cluster, THIRD, key).await?,
            );
            anyhow::ensure!(
                here == there && here != LOST,
                "{key} is {here}'s here, {there}'s there"
            );
            Ok(here)
        })
        .await?;
        *heirs.entry(heir).or_insert(0) += 1;
    }
    assert_eq!(heirs.len(), 1, "one order of succession holds for all: {heirs:?}");
    cluster.start(&leader)?;
    cluster.passed();
    Ok(())
}

/// Since when a region has not heard another one, in ms.
fn silence(cluster: &Cluster, here: &str, there: &str) -> anyhow::Result<Option<u64>> {
    let answer = cluster.kmsctl(&["--output", "json", "--context", here, "region", "peers"])?;
    let answer: Value = serde_json::from_str(&answer)?;
    let mut pairs = answer["Pairs"].as_array().context("regions are paired")?.iter();
    let pair = pairs.find(|pair| pair["Identity"]["Name"] == there);
    let pair = pair.with_context(|| format!("{there} is not in {answer}"))?;
    Ok(pair["Greeting"]["LastHeardMs"].as_u64())
}

/// Has a primary rotate every so many days. The same once more is a repetition.
async fn rotate_every(kms: &mut Kms, key_id: &str, days: i32) -> Result<(), Status> {
    let request = EnableKeyRotationRequest {
        key_id: key_id.to_owned(),
        rotation_period_in_days: Some(days),
    };
    let request = with_id(within(request, CALL * 2), &format!("{key_id}-{days}"));
    kms.enable_key_rotation(request).await.map(drop)
}

async fn period(cluster: &Cluster, region: &str, key_id: &str) -> anyhow::Result<i32> {
    let request = GetKeyRotationStatusRequest {
        key_id: key_id.to_owned(),
    };
    let status = any_kms(cluster, region)?
        .get_key_rotation_status(within(request, CALL))
        .await?;
    status.into_inner().rotation_period_in_days.context("it rotates")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_is_cut_off_calls_no_change_done_that_others_undo() -> anyhow::Result<()> {
    let cluster = TestCluster::start("cut-off", &THREE_REGIONS, 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut here = any_kms(&cluster, LOST)?;
    for round in 0..rounds(2, 50) {
        let key = create_key(&mut here, true).await?;
        // What was waited for in vain is not waited for again at once.
        for region in [HEIR, THIRD] {
            until("regions to be asked again", SETTLED, || {
                replicate(&cluster, LOST, region, &key)
            })
            .await?;
        }
        // Changes go on while the links are cut, each answered or not.
        let mut done = 0;
        let mut refused = Vec::new();
        for days in 100..130 {
            if days == 110 {
                links.cut_off(LOST);
            }
            match rotate_every(&mut here, &key, days).await {
                Ok(()) => done = days,
                Err(status) => refused.push(status),
            }
            if refused.len() == 3 {
                break;
            }
        }
        assert!((109..=110).contains(&done), "{done} was called done");
        assert!(
            refused[0].message().contains("not confirmed by"),
            "{}",
            refused[0]
        );
        assert!(
            refused[2].message().contains("nothing was changed"),
            "{}",
            refused[2]
        );
        encrypt(&mut here, &key, b"cryptography goes on").await?;

        until("the lost region to be dismissed by nobody", SETTLED, || async {
            let dismiss = ["--context", HEIR, "council", "dismiss", LOST, "--reason", "gone"];
            let silent = silence(&cluster, HEIR, LOST)?;
            anyhow::ensure!(silent > Some(5_000), "{silent:?}");
            let refused = cluster.kmsctl(&dismiss).unwrap_err().to_string();
            assert!(refused.contains("name it lost first"), "{refused}");
            Ok(())
        })
        .await?;

        let reason = format!("round {round}");
        let ask = [
            "promote",
            "--lost",
            LOST,
            "--to",
            HEIR,
            "--reason",
            &reason,
            "--yes",
            "--although-it-answers",
        ];
        disaster(&cluster, HEIR, &ask)?;
        assert_eq!(primary(&cluster, HEIR, &key).await?, HEIR);
        assert!(
            period(&cluster, HEIR, &key).await? >= done,
            "{done} days were called done"
        );
        let late = rotate_every(&mut here, &key, 200).await.unwrap_err();
        assert!(
            late.message().contains("nothing was changed") || late.message().contains("not confirmed"),
            "{late}"
        );

        let undone = period(&cluster, LOST, &key).await?;
        links.mend(LOST);
        until("the region that was cut off to follow", SETTLED, || async {
            let (primary, days) = (
                primary(&cluster, LOST, &key).await?,
                period(&cluster, LOST, &key).await?,
            );
            anyhow::ensure!(
                primary == HEIR && days == period(&cluster, HEIR, &key).await?,
                "{primary}, {days}"
            );
            Ok(())
        })
        .await?;
        let repeated = rotate_every(&mut here, &key, done + 1).await.unwrap_err();
        assert!(repeated.message().contains("was named lost"), "{repeated}");
        until("its return to be noted", SETTLED, || async {
            let shown = disaster(&cluster, HEIR, &["status"])?;
            anyhow::ensure!(shown["Losses"]["Regions"][0]["Returned"] == true, "{shown}");
            Ok(())
        })
        .await?;
        // The keys of earlier rounds were given back, and are lost again.
        ask_again(&cluster, &key, undone, round + 1).await?;
    }
    cluster.passed();
    Ok(())
}

/// What a region had changed while it was cut off is shown there, and in force again after its key was given back.
async fn ask_again(cluster: &Cluster, key: &str, undone: i32, keys: usize) -> anyhow::Result<()> {
    let shown = disaster(cluster, LOST, &["review"])?;
    let kept = shown["Keys"].as_array().context("a list")?;
    assert_eq!(kept.len(), 1, "{shown}");
    assert_eq!(
        (&kept[0]["RotationPeriodDays"], &kept[0]["PrimaryRegion"]),
        (&undone.into(), &HEIR.into())
    );
    let status = cluster.kmsctl(&["--context", LOST, "replication", "status"])?;
    assert!(
        status.contains("newest resolution: ") && status.contains("kept aside: 1 (kmsctl disaster review)"),
        "{status}"
    );
    let early = disaster(cluster, LOST, &["adopt", "--all"])
        .unwrap_err()
        .to_string();
    assert!(early.contains("eu-west-1 decides for"), "{early}");
    let moved = disaster(cluster, HEIR, &["give-back", LOST, "--yes"])?;
    assert_eq!(
        (&moved["Moving"], &moved["Refused"]),
        (&keys.into(), &serde_json::json!([])),
        "{moved}"
    );
    until("the key to be given back", SETTLED, || async {
        disaster(cluster, LOST, &["adopt", "--all"])
    })
    .await?;
    assert_eq!(
        disaster(cluster, LOST, &["review"])?["Keys"],
        serde_json::json!([])
    );
    for region in THREE_REGIONS {
        until("the change to be in force", SETTLED, || async {
            let days = period(cluster, region, key).await?;
            anyhow::ensure!(days == undone, "{days} days in {region}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_goes_on_without_a_dead_replica_which_catches_up() -> anyhow::Result<()> {
    let cluster = TestCluster::start("excluded", &THREE_REGIONS, 1).await?;
    let keys = keys_everywhere(&cluster, 3).await?;
    let mut here = any_kms(&cluster, LOST)?;
    cluster.kill_all(&cluster.nodes_of(THIRD))?;
    for key in keys.keys() {
        let request = RotateKeyOnDemandRequest { key_id: key.clone() };
        here.rotate_key_on_demand(within(request, CALL)).await?;
    }
    let exclude = |region: &str| {
        let answer = cluster.kmsctl(&[
            "--context",
            LOST,
            "--output",
            "json",
            "replication",
            "exclude",
            region,
        ])?;
        anyhow::Ok(serde_json::from_str::<Value>(&answer)?)
    };
    let rotated = |key: String| {
        let cluster = &cluster;
        async move {
            let shown = cluster.kmsctl(&["--context", LOST, "--output", "json", "rotation", "list", &key])?;
            anyhow::ensure!(shown.contains("ON_DEMAND"), "{shown}");
            anyhow::Ok(())
        }
    };
    let some = keys.keys().next().context("there are keys")?;
    until(
        "the rotations to wait for the dead region only",
        SETTLED,
        || async {
            let status = cluster.kmsctl(&["--context", LOST, "--output", "json", "replication", "status"])?;
            let status: Value = serde_json::from_str(&status)?;
            let keys = status["Keys"].as_array().context("a list")?;
            let waits = |key: &Value| key["RotationBlockedBy"] == serde_json::json!([THIRD]);
            anyhow::ensure!(keys.iter().all(waits), "{status}");
            Ok(())
        },
    )
    .await?;
    assert!(
        rotated(some.clone()).await.is_err(),
        "a rotation waits for all replicas"
    );
    let gauges = || {
        let names = [
            "kms_rotations_blocked",
            "kms_replicas_excluded",
            "kms_replication_lag_seconds",
        ];
        names.map(|name| gauge(&cluster, &NodeName::new(LOST, 1), name).unwrap())
    };
    assert_eq!(gauges()[..2], ["3", "0"]);
    assert_eq!(exclude(THIRD)?["Excluded"], keys.len());
    assert_eq!(gauges()[..2], ["0", "3"]);
    assert_ne!(gauges()[2], "0");
    let status = cluster.kmsctl(&["--context", LOST, "replication", "status"])?;
    assert!(status.contains("Updating, excluded"), "{status}");
    let mut ciphertexts = Vec::new();
    for key in keys.keys() {
        until("the rotation to complete", SETTLED, || rotated(key.clone())).await?;
        ciphertexts.push(encrypt(&mut here, key, b"after the rotation").await?);
    }
    let named = format!("111122223333/{some}");
    let alone = cluster.kmsctl(&["--context", LOST, "replication", "exclude", HEIR, &named]);
    let alone = alone.unwrap_err().to_string();
    assert!(
        alone.contains("eu-west-1 is the only other region that holds"),
        "{alone}"
    );

    for node in cluster.nodes_of(THIRD) {
        cluster.start(&node)?;
    }
    cluster.region_ready(THIRD).await?;
    let there = any_kms(&cluster, THIRD)?;
    for ciphertext in &ciphertexts {
        let opened = || {
            let mut there = there.clone();
            async move { decrypt(&mut there, ciphertext).await }
        };
        until("the replica to catch up", SETTLED, opened).await?;
    }
    // Rotations wait for it again.
    until("the exclusion to end", SETTLED, || async {
        cluster.kmsctl(&["--context", LOST, "replication", "exclude", HEIR, &named])
    })
    .await?;
    cluster.passed();
    Ok(())
}

/// Has all further commands of operators come from this one.
fn become_operator(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let config = std::fs::read_to_string(cluster.kmsctl_config())?;
    let present = config
        .lines()
        .find_map(|line| line.strip_prefix("admin_certificate = "))
        .context("an operator's certificate")?;
    let present = std::path::Path::new(present.trim_matches('"')).file_stem();
    let present = present.and_then(|name| name.to_str()).context("it has a name")?;
    let config = config
        .replace(&format!("/{present}.pem"), &format!("/{name}.pem"))
        .replace(&format!("/{present}-key.pem"), &format!("/{name}-key.pem"));
    Ok(std::fs::write(cluster.kmsctl_config(), config)?)
}

/// Makes a second operator, for [`two_operators`].
pub(crate) fn add_operator(cluster: &Cluster) -> anyhow::Result<()> {
    let subject = kms_tests::certificates::Subject {
        dns: "localhost",
        uri: format!("spiffe://{}/operator/olga", cluster.plan().cluster),
        valid_for: Duration::from_secs(86_400),
    };
    let folder = cluster.folder().join("callers");
    cluster.authority("admin")?.issue(&folder, "olga", &subject)?;
    Ok(())
}

/// Runs a command with --break-glass, which takes two operators.
pub(crate) fn two_operators(cluster: &Cluster, region: &str, command: &[&str]) -> anyhow::Result<Value> {
    let run = |glass: &[&str]| -> anyhow::Result<Value> {
        let all = [
            &["--context", region, "--output", "json"],
            command,
            &["--yes"],
            glass,
        ]
        .concat();
        Ok(serde_json::from_str(&cluster.kmsctl(&all)?)?)
    };
    become_operator(cluster, "operator")?;
    let asked = run(&["--break-glass"])?;
    let approval = asked["Approval"].as_str().context("an approval")?;
    let alone = run(&["--break-glass", approval]).unwrap_err().to_string();
    assert!(alone.contains("must be another one than operator"), "{alone}");
    become_operator(cluster, "olga")?;
    run(&["--break-glass", approval])
}

/// Names the other of two regions lost, as two operators.
fn break_glass(cluster: &Cluster, here: &str, lost: &str) -> anyhow::Result<Value> {
    let promote = ["disaster", "promote", "--lost", lost, "--although-it-answers"];
    two_operators(cluster, here, &promote)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_regions_that_both_break_the_glass_are_settled_and_every_ciphertext_opens() -> anyhow::Result<()>
{
    let cluster = TestCluster::start("glass", &[LOST, HEIR], 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    add_operator(&cluster)?;

    // One key of each region, with a replica in the other.
    let mut keys = Vec::new();
    for (home, other) in [(LOST, HEIR), (HEIR, LOST)] {
        let key = create_key(&mut any_kms(&cluster, home)?, true).await?;
        until("the region to be asked", SETTLED, || {
            replicate(&cluster, home, other, &key)
        })
        .await?;
        enabled(&cluster, other, &key).await?;
        keys.push(key);
    }
    links.cut_off(LOST);
    let refused = disaster(
        &cluster,
        HEIR,
        &["promote", "--lost", LOST, "--yes", "--although-it-answers"],
    );
    let refused = refused.unwrap_err().to_string();
    assert!(
        refused.contains("no majority") && refused.contains("--break-glass"),
        "{refused}"
    );
    // Each side takes the other's key, and rotates both.
    let mut ciphertexts = Vec::new();
    for (here, there) in [(HEIR, LOST), (LOST, HEIR)] {
        break_glass(&cluster, here, there)?;
        let mut kms = any_kms(&cluster, here)?;
        for key in &keys {
            assert_eq!(primary(&cluster, here, key).await?, here);
            let request = RotateKeyOnDemandRequest { key_id: key.clone() };
            kms.rotate_key_on_demand(within(request, CALL)).await?;
            until("the rotation to complete", SETTLED, || async {
                let list = ["--context", here, "--output", "json", "rotation", "list", key];
                let shown = cluster.kmsctl(&list)?;
                anyhow::ensure!(shown.contains("ON_DEMAND"), "{shown}");
                Ok(())
            })
            .await?;
            ciphertexts.push(encrypt(&mut kms, key, b"on one side").await?);
        }
    }

    links.mend(LOST);
    until("the disagreement to be shown", SETTLED, || async {
        let shown = disaster(&cluster, HEIR, &["status"])?;
        anyhow::ensure!(
            shown["Losses"]["Unsettled"] == serde_json::json!([LOST]),
            "{shown}"
        );
        Ok(())
    })
    .await?;
    let give_way = ["settle", "--keep", HEIR, "--yes"];
    let early = disaster(&cluster, LOST, &give_way).unwrap_err().to_string();
    assert!(early.contains("has not named us-east-1 lost"), "{early}");
    break_glass(&cluster, HEIR, LOST)?;
    disaster(&cluster, LOST, &give_way)?;
    for region in [LOST, HEIR] {
        for key in &keys {
            until("both sides to agree", SETTLED, || async {
                let primary = primary(&cluster, region, key).await?;
                anyhow::ensure!(primary == HEIR, "{key} is {primary}'s in {region}");
                Ok(())
            })
            .await?;
        }
        for ciphertext in &ciphertexts {
            until("what was encrypted on either side to open", SETTLED, || async {
                decrypt(&mut any_kms(&cluster, region)?, ciphertext).await
            })
            .await?;
        }
    }
    // One of them is gone for good: the other one can forget it, and have new regions instead.
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    break_glass(&cluster, HEIR, LOST)?;
    let dismiss = [
        "--context",
        HEIR,
        "--output",
        "json",
        "council",
        "dismiss",
        LOST,
        "--break-glass",
    ];
    become_operator(&cluster, "operator")?;
    let asked: Value = serde_json::from_str(&cluster.kmsctl(&dismiss)?)?;
    let approval = asked["Approval"].as_str().context("an approval")?;
    become_operator(&cluster, "olga")?;
    // That it does not answer any more is known after some seconds.
    let left = until("the lost region to be dismissed", SETTLED, || async {
        cluster.kmsctl(&[&dismiss[..], &[approval]].concat())
    })
    .await?;
    let left: Value = serde_json::from_str(&left)?;
    let members = left["Council"]["Members"].as_array().context("a list")?;
    assert_eq!(members.len(), 1, "{left}");
    until("the region to be forgotten", SETTLED, || async {
        cluster.kmsctl(&["--context", HEIR, "region", "unpair", LOST, "--yes"])
    })
    .await?;
    cluster.passed();
    Ok(())
}
