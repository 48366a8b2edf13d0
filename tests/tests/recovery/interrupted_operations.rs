//! A region is lost in the middle of something. A link that is cut holds it there: one survivor knows of it, and the heir does not.

use crate::operating::logging::gauge;
use crate::recovery::failover::{HEIR, LOST, THIRD, disaster, kill_and_promote, primary};
use crate::support::calls::{create, external, random_bytes};
use crate::support::imports::{NEW, import_as, import_material, materials, rotate_now};
use crate::support::{SETTLED, any_kms, create_key, describe, enabled, encrypt, replicate};
use kms_crypto::symmetric::CiphertextHeader;
use kms_proto::kms::v1::{CreateKeyRequest, ReplicateKeyRequest, UpdatePrimaryRegionRequest};
use kms_tests::client::{Kms, exception};
use kms_tests::fault_proxy::FaultProxy;
use kms_tests::interop::Peer;
use kms_tests::ledger::{decrypt, within};
use kms_tests::names::NodeName;
use kms_tests::region_links::RegionLinks;
use kms_tests::summary::skipped;
use kms_tests::test_cluster::{THREE_REGIONS, TestCluster};
use kms_tests::wait::until;
use std::time::Duration;

/// A call waits half of this for a region that does not answer.
const BRIEFLY: Duration = Duration::from_secs(2);

/// Three regions, one key, and what was encrypted under it.
struct Scene {
    cluster: TestCluster,
    links: RegionLinks,
    key: String,
    ciphertexts: Vec<Vec<u8>>,
}

impl Scene {
    async fn new(name: &str, home: &str, replicas: &[&str]) -> anyhow::Result<Self> {
        let mut cluster = TestCluster::start(name, &THREE_REGIONS, 1).await?;
        cluster.beside_others();
        let links = RegionLinks::between(&cluster).await?;
        cluster.kmsctl(&["--context", home, "council", "form"])?;
        let key = create_key(&mut any_kms(&cluster, home)?, true).await?;
        for region in replicas {
            replicate(&cluster, home, region, &key).await?;
        }
        let ciphertexts = Vec::new();
        let mut scene = Self {
            cluster,
            links,
            key,
            ciphertexts,
        };
        scene.encrypt_in(home).await?;
        Ok(scene)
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

    async fn ask_for_replica(&self, from: &str, to: &str) -> Result<(), tonic::Status> {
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
            .update_primary_region(within(request, BRIEFLY))
            .await?;
        self.becomes(from, "Updating").await
    }

    async fn becomes(&self, region: &str, state: &str) -> anyhow::Result<()> {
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

    /// The exception by which a region refuses to decrypt.
    async fn refusal(&self, region: &str, ciphertext: &[u8]) -> String {
        let refused = decrypt(&mut self.kms(region), ciphertext).await.unwrap_err();
        refused
            .downcast_ref()
            .map(exception)
            .unwrap_or_default()
            .to_owned()
    }

    async fn lose(&self) -> anyhow::Result<()> {
        kill_and_promote(&self.cluster)?;
        self.all_is_well_in(HEIR).await
    }

    /// What the links have held back arrives now, too.
    async fn bring_back(&self) -> anyhow::Result<()> {
        self.links.mend(LOST);
        self.cluster.start_all()?;
        self.cluster.region_ready(LOST).await
    }

    async fn all_is_well_in(&self, region: &str) -> anyhow::Result<()> {
        until(
            &format!("{region} to follow the successor and decrypt everything"),
            SETTLED,
            || async {
                let primary = primary(&self.cluster, region, &self.key).await?;
                anyhow::ensure!(primary == HEIR, "the primary is in {primary}");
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
        self.bring_back().await?;
        for region in THREE_REGIONS {
            self.all_is_well_in(region).await?;
        }
        self.cluster.passed();
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_during_a_move_from_the_lost_region_goes_by_the_order() -> anyhow::Result<()> {
    let scene = Scene::new("move-from", LOST, &[HEIR, THIRD]).await?;
    scene.begin_move(LOST, THIRD).await?;
    scene.lose().await?;
    scene.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_during_a_move_to_the_lost_region_ends_the_move() -> anyhow::Result<()> {
    let scene = Scene::new("move-to", HEIR, &[LOST, THIRD]).await?;
    scene.begin_move(HEIR, LOST).await?;
    scene.lose().await?;
    scene.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_during_a_rotation_completes_it_with_the_same_material() -> anyhow::Result<()> {
    let mut scene = Scene::new("rotating", LOST, &[HEIR, THIRD]).await?;
    scene.cut(LOST, HEIR);
    rotate_now(&mut scene.kms(LOST), &scene.key).await?;
    let prepared = scene.newest_material(LOST).await?;
    scene.lose().await?;
    scene.encrypts_with(HEIR, &prepared).await?;
    scene.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_of_an_excluded_replica_brings_it_what_it_has_missed() -> anyhow::Result<()> {
    let mut scene = Scene::new("excluded-heir", LOST, &[HEIR, THIRD]).await?;
    scene.cut(LOST, HEIR);
    rotate_now(&mut scene.kms(LOST), &scene.key).await?;
    scene
        .cluster
        .kmsctl(&["--context", LOST, "replication", "exclude", HEIR])?;
    let prepared = scene.newest_material(LOST).await?;
    scene.encrypts_with(LOST, &prepared).await?;
    // While it hears the primary's region, and when it does not.
    assert_eq!(
        scene.refusal(HEIR, &scene.ciphertexts[1]).await,
        "KeyUnavailableException"
    );
    scene.cut(HEIR, LOST);
    assert_eq!(
        scene.refusal(HEIR, &scene.ciphertexts[1]).await,
        "KeyUnavailableException"
    );
    scene.lose().await?;
    scene.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_that_does_not_know_of_its_loss_calls_no_ciphertext_of_its_heir_invalid()
-> anyhow::Result<()> {
    let mut scene = Scene::new("unaware", LOST, &[HEIR, THIRD]).await?;
    // What names a material that nobody has is invalid everywhere, as long as all can say so.
    let mut damaged = scene.ciphertexts[0].clone();
    let header = CiphertextHeader::parse(&damaged).unwrap();
    let place = damaged
        .windows(32)
        .position(|bytes| bytes == header.material_id.0);
    damaged[place.unwrap()] ^= 1;
    for region in THREE_REGIONS {
        until("all regions to be reachable", SETTLED, || async {
            let told = scene.refusal(region, &damaged).await;
            anyhow::ensure!(told == "InvalidCiphertextException", "{told}");
            Ok(())
        })
        .await?;
    }
    scene.links.cut_off(LOST);
    let promote = [
        "promote",
        "--lost",
        LOST,
        "--to",
        HEIR,
        "--although-it-answers",
        "--yes",
    ];
    disaster(&scene.cluster, HEIR, &promote)?;
    rotate_now(&mut scene.kms(HEIR), &scene.key).await?;
    let rotated = scene.newest_material(HEIR).await?;
    scene.encrypts_with(HEIR, &rotated).await?;
    assert_eq!(
        scene.refusal(LOST, &scene.ciphertexts[1]).await,
        "KeyUnavailableException"
    );
    scene.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_during_the_making_of_a_replica_lets_it_be_asked_for_again() -> anyhow::Result<()> {
    let scene = Scene::new("creating", LOST, &[HEIR]).await?;
    scene.cut(LOST, THIRD);
    let answer = scene.ask_for_replica(LOST, THIRD).await.unwrap_err();
    assert!(
        answer.message().contains(&format!("not confirmed by {THIRD}")),
        "{answer:?}"
    );
    scene.lose().await?;
    until("ReplicateKey to succeed", SETTLED, || {
        replicate(&scene.cluster, HEIR, THIRD, &scene.key)
    })
    .await?;
    scene.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_during_a_deletion_leaves_it_to_the_lost_copy() -> anyhow::Result<()> {
    let scene = Scene::new("deleting", LOST, &[HEIR, THIRD]).await?;
    let keys = |command| {
        scene
            .cluster
            .kmsctl(&["--context", LOST, "keys", command, &scene.key])
    };
    keys("schedule-deletion")?;
    scene.becomes(LOST, "PendingReplicaDeletion").await?;
    scene.lose().await?;
    scene.bring_back().await?;
    scene.becomes(LOST, "PendingDeletion").await?;
    keys("cancel-deletion")?;
    keys("enable")?;
    scene.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_during_an_import_lets_the_heir_take_the_same_bytes_and_rotate() -> anyhow::Result<()> {
    let Some(mut peer) = Peer::start()? else {
        skipped("a promotion during an import", "no Python is named");
        return Ok(());
    };
    let mut scene = Scene::new("importing", LOST, &[]).await?;
    let request = CreateKeyRequest {
        multi_region: Some(true),
        ..external("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
    };
    let key = create(&mut scene.kms(LOST), request).await?.key_id;
    (scene.key, scene.ciphertexts) = (key.clone(), Vec::new());
    let (first, second) = (random_bytes(32), random_bytes(32));
    for region in [LOST, HEIR, THIRD] {
        if region != LOST {
            scene.ask_for_replica(LOST, region).await?;
        }
        scene.becomes(region, "PendingImport").await?;
        import_material(&mut scene.kms(region), &mut peer, &key, &first).await?;
    }
    scene.encrypt_in(LOST).await?;
    scene.cut(LOST, HEIR);
    let waiting = import_as(&mut scene.kms(LOST), &mut peer, &key, &second, NEW).await??;
    scene.lose().await?;
    for region in [HEIR, THIRD] {
        import_material(&mut scene.kms(region), &mut peer, &key, &second).await?;
    }
    // Imported material encrypts when every region has it, a lost one, too.
    scene.bring_back().await?;
    until("all regions to have the material", SETTLED, || async {
        Ok(rotate_now(&mut scene.kms(HEIR), &key).await?)
    })
    .await?;
    scene.encrypts_with(HEIR, &waiting.key_material_id).await?;
    scene.end().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_change_of_a_linked_key_is_called_done_only_if_it_has_outlived_the_loss()
-> anyhow::Result<()> {
    let scene = Scene::new("linked-undone", LOST, &[HEIR, THIRD]).await?;
    let ask = |words: &str| {
        let command = format!("--context {LOST} {words} {}", scene.key);
        scene.cluster.kmsctl(&command.split(' ').collect::<Vec<_>>())
    };
    ask("replication link --yes")?;
    let kept = "--invocation-id kept aliases create alias/kept";
    let undone = "--timeout 2s --invocation-id undone aliases create alias/undone";
    ask(kept)?;
    scene.links.cut_off(LOST);
    ask(undone).unwrap_err();
    scene.lose().await?;
    scene.bring_back().await?;
    for home in [HEIR, LOST] {
        until("the key to have its primary", SETTLED, || async {
            if home == LOST {
                disaster(&scene.cluster, HEIR, &["give-back", LOST, "--yes"])?;
            }
            anyhow::ensure!(
                primary(&scene.cluster, LOST, &scene.key).await? == home,
                "the primary is not in {home}"
            );
            Ok(())
        })
        .await?;
        ask(kept)?;
        let said = ask(undone).unwrap_err().to_string();
        assert!(said.contains("was declared lost"), "{said}");
    }
    scene.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_waits_for_a_replica_sees_it_made_when_its_region_answers_again() -> anyhow::Result<()> {
    let scene = Scene::new("waited-for", LOST, &[]).await?;
    scene.cut(LOST, THIRD);
    let replicate = [
        "--context",
        LOST,
        "--timeout",
        "2s",
        "replicate",
        &scene.key,
        THIRD,
        "--wait=60s",
    ];
    let made = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| scene.cluster.kmsctl(&replicate));
        // The cut outlasts the call.
        std::thread::sleep(BRIEFLY * 2);
        scene.links.mend(LOST);
        waiting.join().unwrap()
    })?;
    assert!(made.contains("Enabled"), "{made}");
    scene.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_whose_last_replica_is_to_be_deleted_is_counted_until_that_takes_the_role() -> anyhow::Result<()>
{
    let scene = Scene::new("no-primary", LOST, &[HEIR]).await?;
    let keys = |command| {
        scene
            .cluster
            .kmsctl(&["--context", HEIR, "keys", command, &scene.key])
    };
    let counted = || {
        gauge(
            &scene.cluster,
            &NodeName::new(HEIR, 1),
            "kms_keys_without_primary",
        )
    };
    keys("schedule-deletion")?;
    kill_and_promote(&scene.cluster)?;
    assert_eq!(counted()?, 1.0);
    keys("cancel-deletion")?;
    keys("enable")?;
    scene.all_is_well_in(HEIR).await?;
    assert_eq!(counted()?, 0.0);
    scene.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_is_named_lost_while_another_region_is_silent() -> anyhow::Result<()> {
    let scene = Scene::new("two-down", LOST, &[HEIR]).await?;
    scene.cluster.kill_all(&scene.cluster.nodes_of(THIRD))?;
    let said = kill_and_promote(&scene.cluster).unwrap_err().to_string();
    assert!(said.contains("wait for it, or declare it lost too"), "{said}");
    assert_eq!(primary(&scene.cluster, HEIR, &scene.key).await?, LOST);
    scene.cluster.passed();
    Ok(())
}
