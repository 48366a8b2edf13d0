//! Failover while an operation is in progress. Cutting one link stalls the operation, so that one surviving
//! region knows of it and the other does not.

use kms_crypto::symmetric::CiphertextHeader;
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, describe, enabled, encrypt, replicate};
use kms_harness::client::{Kms, exception};
use kms_harness::crypto_calls::{create, external, random_bytes};
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, disaster, kill_and_promote, primary, promote};
use kms_harness::fault_proxy::FaultProxy;
use kms_harness::imports::{NEW, import_as, import_material, materials, rotate_now};
use kms_harness::interop::Peer;
use kms_harness::ledger::{decrypt, within};
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::region_links::RegionLinks;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use kms_proto::kms::v1::{CreateKeyRequest, ReplicateKeyRequest, UpdatePrimaryRegionRequest};
use std::time::Duration;

/// Three regions, one key, and the ciphertexts produced with it.
struct Scenario {
    cluster: TestCluster,
    links: RegionLinks,
    key: String,
    ciphertexts: Vec<Vec<u8>>,
}

impl Scenario {
    async fn new(name: &str, home: &str, replicas: &[&str]) -> anyhow::Result<Self> {
        let cluster = TestCluster::start(name, &THREE_REGIONS, 1).await?;
        let links = RegionLinks::between(&cluster).await?;
        cluster.kmsctl(&["--context", home, "council", "form"])?;
        let key = create_key(&mut any_kms(&cluster, home)?, true).await?;
        for region in replicas {
            replicate(&cluster, home, region, &key).await?;
        }
        let ciphertexts = Vec::new();
        let mut scenario = Self {
            cluster,
            links,
            key,
            ciphertexts,
        };
        scenario.encrypt_in(home).await?;
        Ok(scenario)
    }

    fn kms(&self, region: &str) -> Kms {
        any_kms(&self.cluster, region).unwrap()
    }

    fn cut(&self, from: &str, to: &str) {
        self.links
            .from_to(from, to)
            .unwrap()
            .iter()
            .for_each(FaultProxy::cut);
    }

    async fn encrypt_in(&mut self, region: &str) -> anyhow::Result<()> {
        self.ciphertexts
            .push(encrypt(&mut self.kms(region), &self.key, b"kept").await?);
        Ok(())
    }

    async fn request_replica(&self, from: &str, to: &str) -> Result<(), tonic::Status> {
        let request = ReplicateKeyRequest {
            key_id: self.key.clone(),
            replica_region: to.to_owned(),
            ..Default::default()
        };
        self.kms(from)
            .replicate_key(within(request, SETTLED))
            .await
            .map(drop)
    }

    async fn begin_move(&self, from: &str, to: &str) -> anyhow::Result<()> {
        self.cut(from, to);
        let (key_id, primary_region) = (self.key.clone(), to.to_owned());
        let request = UpdatePrimaryRegionRequest {
            key_id,
            primary_region,
        };
        self.kms(from)
            .update_primary_region(within(request, CALL))
            .await?;
        self.wait_for_state(from, "Updating").await
    }

    async fn wait_for_state(&self, region: &str, state: &str) -> anyhow::Result<()> {
        until(&format!("the key to be {state} in {region}"), SETTLED, || async {
            let is = describe(&mut self.kms(region), &self.key).await?.key_state;
            anyhow::ensure!(is == state, "it is {is}");
            Ok(())
        })
        .await
    }

    async fn newest_material(&self, region: &str) -> anyhow::Result<Option<String>> {
        let mut all = materials(&mut self.kms(region), &self.key).await?;
        assert_eq!(all.len(), 2);
        Ok(all.pop().unwrap().key_material_id)
    }

    async fn encrypts_with(&mut self, region: &str, material: &Option<String>) -> anyhow::Result<()> {
        until("the rotation to complete", SETTLED, || async {
            let current = describe(&mut self.kms(region), &self.key)
                .await?
                .current_key_material_id;
            anyhow::ensure!(current == *material, "{current:?} encrypts");
            Ok(())
        })
        .await?;
        self.encrypt_in(region).await
    }

    /// Returns the exception with which a region refuses to decrypt.
    async fn refusal(&self, region: &str, ciphertext: &[u8]) -> String {
        let refused = decrypt(&mut self.kms(region), ciphertext).await.unwrap_err();
        refused
            .downcast_ref()
            .map(exception)
            .unwrap_or_default()
            .to_owned()
    }

    async fn fail_over(&self) -> anyhow::Result<()> {
        kill_and_promote(&self.cluster)?;
        self.wait_until_healthy(SUCCESSOR).await
    }

    /// Repairs the lost region's links and restarts it. Messages that the links had held back are delivered
    /// too.
    async fn restart_lost_region(&self) -> anyhow::Result<()> {
        self.links.repair(LOST);
        self.cluster.start_all()?;
        self.cluster.region_ready(LOST).await
    }

    async fn wait_until_healthy(&self, region: &str) -> anyhow::Result<()> {
        until(
            &format!("{region} to follow the successor and decrypt everything"),
            SETTLED,
            || async {
                let primary = primary(&self.cluster, region, &self.key).await?;
                anyhow::ensure!(primary == SUCCESSOR, "the primary is in {primary}");
                for ciphertext in &self.ciphertexts {
                    assert_eq!(decrypt(&mut self.kms(region), ciphertext).await?, b"kept");
                }
                Ok(())
            },
        )
        .await?;
        enabled(&self.cluster, region, &self.key).await
    }

    async fn end(self) -> anyhow::Result<()> {
        self.restart_lost_region().await?;
        for region in THREE_REGIONS {
            self.wait_until_healthy(region).await?;
        }
        self.cluster.passed();
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_during_move_from_lost_region_picks_the_successor() -> anyhow::Result<()> {
    let scenario = Scenario::new("move-from", LOST, &[SUCCESSOR, THIRD]).await?;
    scenario.begin_move(LOST, THIRD).await?;
    scenario.fail_over().await?;
    scenario.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_during_move_to_lost_region_cancels_the_move() -> anyhow::Result<()> {
    let scenario = Scenario::new("move-to", SUCCESSOR, &[LOST, THIRD]).await?;
    scenario.begin_move(SUCCESSOR, LOST).await?;
    scenario.fail_over().await?;
    scenario.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_during_rotation_completes_it_with_same_material() -> anyhow::Result<()> {
    let mut scenario = Scenario::new("rotating", LOST, &[SUCCESSOR, THIRD]).await?;
    scenario.cut(LOST, SUCCESSOR);
    rotate_now(&mut scenario.kms(LOST), &scenario.key).await?;
    let prepared = scenario.newest_material(LOST).await?;
    scenario.fail_over().await?;
    scenario.encrypts_with(SUCCESSOR, &prepared).await?;
    scenario.end().await
}

/// The successor has material that the third region lacks, and the third region has the newer record. The successor
/// can take the role only after the third region has claimed it too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_to_former_primary_with_unreplicated_material_finishes() -> anyhow::Result<()> {
    let scenario = Scenario::new("second-loss", SUCCESSOR, &[LOST, THIRD]).await?;
    let cluster = &scenario.cluster;
    scenario.links.cut_off(SUCCESSOR);
    let rotated = rotate_now(&mut scenario.kms(SUCCESSOR), &scenario.key).await;
    assert!(rotated.is_err(), "no region could confirm the rotation");
    assert_eq!(
        materials(&mut scenario.kms(SUCCESSOR), &scenario.key)
            .await?
            .len(),
        2
    );
    promote(cluster, SUCCESSOR, LOST)?;
    for (from, to) in [(SUCCESSOR, THIRD), (THIRD, SUCCESSOR)] {
        scenario
            .links
            .from_to(from, to)?
            .iter()
            .for_each(FaultProxy::repair);
    }
    for region in [THIRD, SUCCESSOR] {
        until("the former primary's region to return", SETTLED, || async {
            let status = disaster(cluster, region, &["status"])?;
            anyhow::ensure!(status["Losses"]["Regions"][0]["Returned"] == true, "{status}");
            Ok(())
        })
        .await?;
    }
    scenario.fail_over().await?;
    scenario.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_to_excluded_replica_delivers_missed_material() -> anyhow::Result<()> {
    let mut scenario = Scenario::new("excluded-heir", LOST, &[SUCCESSOR, THIRD]).await?;
    scenario.cut(LOST, SUCCESSOR);
    rotate_now(&mut scenario.kms(LOST), &scenario.key).await?;
    scenario
        .cluster
        .kmsctl(&["--context", LOST, "replication", "exclude", SUCCESSOR])?;
    let prepared = scenario.newest_material(LOST).await?;
    scenario.encrypts_with(LOST, &prepared).await?;
    // The error is the same whether or not the replica can reach the primary's region.
    assert_eq!(
        scenario.refusal(SUCCESSOR, &scenario.ciphertexts[1]).await,
        "KeyUnavailableException"
    );
    scenario.cut(SUCCESSOR, LOST);
    assert_eq!(
        scenario.refusal(SUCCESSOR, &scenario.ciphertexts[1]).await,
        "KeyUnavailableException"
    );
    scenario.fail_over().await?;
    scenario.end().await
}

/// A region that is cut off cannot know that the key has rotated, so it must query the other copies before it
/// reports a ciphertext as invalid.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn stale_primary_reports_newer_ciphertext_as_key_unavailable() -> anyhow::Result<()> {
    let mut scenario = Scenario::new("unaware", LOST, &[SUCCESSOR, THIRD]).await?;
    // A ciphertext with an unknown material id is invalid everywhere, provided that all regions can confirm
    // it.
    let mut damaged = scenario.ciphertexts[0].clone();
    let header = CiphertextHeader::parse(&damaged).unwrap();
    let place = damaged
        .windows(32)
        .position(|bytes| bytes == header.material_id.0);
    damaged[place.unwrap()] ^= 1;
    for region in THREE_REGIONS {
        until("all regions to be reachable", SETTLED, || async {
            let actual = scenario.refusal(region, &damaged).await;
            anyhow::ensure!(actual == "InvalidCiphertextException", "{actual}");
            Ok(())
        })
        .await?;
    }
    scenario.links.cut_off(LOST);
    promote(&scenario.cluster, LOST, SUCCESSOR)?;
    rotate_now(&mut scenario.kms(SUCCESSOR), &scenario.key).await?;
    let rotated = scenario.newest_material(SUCCESSOR).await?;
    scenario.encrypts_with(SUCCESSOR, &rotated).await?;
    assert_eq!(
        scenario.refusal(LOST, &scenario.ciphertexts[1]).await,
        "KeyUnavailableException"
    );
    scenario.end().await
}

/// Only the new replica's own region can confirm its creation, because no other copy could complete the
/// creation after a failover.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_during_replica_creation_allows_a_retry() -> anyhow::Result<()> {
    let scenario = Scenario::new("creating", LOST, &[SUCCESSOR]).await?;
    scenario.cut(LOST, THIRD);
    let response = scenario.request_replica(LOST, THIRD).await.unwrap_err();
    assert!(
        response.message().contains(&format!("not confirmed by {THIRD}")),
        "{response:?}"
    );
    scenario.fail_over().await?;
    until("ReplicateKey to succeed", SETTLED, || {
        replicate(&scenario.cluster, SUCCESSOR, THIRD, &scenario.key)
    })
    .await?;
    scenario.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_during_deletion_keeps_it_on_the_lost_copy_only() -> anyhow::Result<()> {
    let scenario = Scenario::new("deleting", LOST, &[SUCCESSOR, THIRD]).await?;
    let keys = |command| {
        scenario
            .cluster
            .kmsctl(&["--context", LOST, "keys", command, &scenario.key])
    };
    keys("schedule-deletion")?;
    scenario.wait_for_state(LOST, "PendingReplicaDeletion").await?;
    scenario.fail_over().await?;
    scenario.restart_lost_region().await?;
    scenario.wait_for_state(LOST, "PendingDeletion").await?;
    keys("cancel-deletion")?;
    keys("enable")?;
    scenario.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_during_import_lets_successor_import_and_rotate() -> anyhow::Result<()> {
    let Some(mut peer) = Peer::start()? else {
        skipped("a promotion during an import", "CONCORD_PYTHON is not set");
        return Ok(());
    };
    let mut scenario = Scenario::new("importing", LOST, &[]).await?;
    let request = CreateKeyRequest {
        multi_region: Some(true),
        ..external("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
    };
    let key = create(&mut scenario.kms(LOST), request).await?.key_id;
    (scenario.key, scenario.ciphertexts) = (key.clone(), Vec::new());
    let (first, second) = (random_bytes(32), random_bytes(32));
    for region in [LOST, SUCCESSOR, THIRD] {
        if region != LOST {
            scenario.request_replica(LOST, region).await?;
        }
        scenario.wait_for_state(region, "PendingImport").await?;
        import_material(&mut scenario.kms(region), &mut peer, &key, &first).await?;
    }
    scenario.encrypt_in(LOST).await?;
    scenario.cut(LOST, SUCCESSOR);
    let waiting = import_as(&mut scenario.kms(LOST), &mut peer, &key, &second, NEW).await??;
    scenario.fail_over().await?;
    for region in [SUCCESSOR, THIRD] {
        import_material(&mut scenario.kms(region), &mut peer, &key, &second).await?;
    }
    // Imported material can become current only when every region has it, including the lost one.
    scenario.restart_lost_region().await?;
    until("all regions to have the material", SETTLED, || async {
        Ok(rotate_now(&mut scenario.kms(SUCCESSOR), &key).await?)
    })
    .await?;
    scenario
        .encrypts_with(SUCCESSOR, &waiting.key_material_id)
        .await?;
    scenario.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn linked_key_retry_succeeds_only_if_change_survived_failover() -> anyhow::Result<()> {
    let scenario = Scenario::new("linked-undone", LOST, &[SUCCESSOR, THIRD]).await?;
    let run = |words: &str| {
        let command = format!("--context {LOST} {words} {}", scenario.key);
        scenario.cluster.kmsctl(&command.split(' ').collect::<Vec<_>>())
    };
    run("replication link --yes")?;
    let kept = "--invocation-id kept aliases create alias/kept";
    let undone = "--timeout 5s --invocation-id undone aliases create alias/undone";
    run(kept)?;
    scenario.links.cut_off(LOST);
    run(undone).unwrap_err();
    scenario.fail_over().await?;
    scenario.restart_lost_region().await?;
    for home in [SUCCESSOR, LOST] {
        until("the key to have its primary", SETTLED, || async {
            if home == LOST {
                disaster(&scenario.cluster, SUCCESSOR, &["give-back", LOST, "--yes"])?;
            }
            anyhow::ensure!(
                primary(&scenario.cluster, LOST, &scenario.key).await? == home,
                "the primary is not in {home}"
            );
            Ok(())
        })
        .await?;
        run(kept)?;
        let error = run(undone).unwrap_err().to_string();
        assert!(error.contains("was declared lost"), "{error}");
    }
    scenario.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn replicate_with_wait_succeeds_when_the_link_returns() -> anyhow::Result<()> {
    let scenario = Scenario::new("waited-for", LOST, &[]).await?;
    scenario.cut(LOST, THIRD);
    let replicate = [
        "--context",
        LOST,
        "--timeout",
        "2s",
        "replicate",
        &scenario.key,
        THIRD,
        "--wait=60s",
    ];
    let printed = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| scenario.cluster.kmsctl(&replicate));
        // Keep the link cut for longer than the call's timeout.
        std::thread::sleep(Duration::from_secs(4));
        scenario.links.repair(LOST);
        waiting.join().unwrap()
    })?;
    assert!(printed.contains("Enabled"), "{printed}");
    scenario.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn key_has_no_primary_while_last_replica_is_pending_deletion() -> anyhow::Result<()> {
    let scenario = Scenario::new("no-primary", LOST, &[SUCCESSOR]).await?;
    let keys = |command| {
        scenario
            .cluster
            .kmsctl(&["--context", SUCCESSOR, "keys", command, &scenario.key])
    };
    let counted = || {
        gauge(
            &scenario.cluster,
            &NodeName::new(SUCCESSOR, 1),
            "kms_keys_without_primary",
        )
    };
    keys("schedule-deletion")?;
    kill_and_promote(&scenario.cluster)?;
    assert_eq!(counted()?, 1.0);
    keys("cancel-deletion")?;
    keys("enable")?;
    scenario.wait_until_healthy(SUCCESSOR).await?;
    assert_eq!(counted()?, 0.0);
    scenario.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_is_refused_while_a_second_region_is_unreachable() -> anyhow::Result<()> {
    let scenario = Scenario::new("two-down", LOST, &[SUCCESSOR]).await?;
    scenario.cluster.kill_all(&scenario.cluster.nodes_of(THIRD))?;
    let error = kill_and_promote(&scenario.cluster).unwrap_err().to_string();
    assert!(error.contains("wait for it, or declare it lost too"), "{error}");
    assert_eq!(primary(&scenario.cluster, SUCCESSOR, &scenario.key).await?, LOST);
    scenario.cluster.passed();
    Ok(())
}
