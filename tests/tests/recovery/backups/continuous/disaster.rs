//! All disks of a region are destroyed at a random moment, under load and amid leader changes, log purges and
//! root key rotations. The region is then restored from a real S3 server.

use super::{LOST, lose_all_disks, offline, start_requiring, start_restored};
use anyhow::{Context, ensure};
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, describe, encrypt};
use kms_harness::client::{Admin, Kms};
use kms_harness::cluster::Cluster;
use kms_harness::continuous_backup::in_bucket;
use kms_harness::crypto_calls::random_bytes;
use kms_harness::imports::{import, prepare_import};
use kms_harness::ledger::{decrypt, within};
use kms_harness::replacement::{purge_logs, wait_for_leader};
use kms_harness::s3::S3Server;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_harness::wait::until;
use kms_proto::admin::v1::RegionStatusRequest;
use kms_proto::kms::v1::{DisableKeyRequest, RotateKeyOnDemandRequest};
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

const LABEL: &str = "restores after the loss of all disks";

/// What the region has told its callers.
#[derive(Default)]
struct Acknowledged {
    /// Ciphertexts with their plaintexts.
    ciphertexts: Vec<(Vec<u8>, Vec<u8>)>,
    /// Disabled keys, each with a log index that includes the change.
    revocations: Vec<(String, u64)>,
    /// The highest covered index that any node has reported.
    covered_index: u64,
    imports: usize,
}

#[derive(Clone)]
struct Caller {
    kms: Kms,
    admin: Admin,
    acknowledged: Arc<Mutex<Acknowledged>>,
}

impl Caller {
    async fn run(mut self) {
        for turn in 0..u64::MAX {
            if Box::pin(self.work(turn % 8 == 0)).await.is_err() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    async fn work(&mut self, imports: bool) -> anyhow::Result<()> {
        let key_id = create_key(&mut self.kms, false).await?;
        self.encrypt(&key_id).await?;
        // The rotation's response waits for the store, so only concurrent calls can meet waiting material.
        let (mut kms, request) = (
            self.kms.clone(),
            RotateKeyOnDemandRequest {
                key_id: key_id.clone(),
            },
        );
        let rotation = tokio::spawn(async move { kms.rotate_key_on_demand(within(request, CALL)).await });
        while !rotation.is_finished() {
            self.encrypt(&key_id).await?;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.encrypt(&key_id).await?;
        if imports {
            let request = prepare_import(self.kms.clone(), &random_bytes(32)).await?;
            import(&mut self.kms, request.clone()).await?;
            self.encrypt(&request.key_id).await?;
            self.acknowledged.lock().unwrap().imports += 1;
        }
        self.revoke().await
    }

    async fn encrypt(&mut self, key_id: &str) -> anyhow::Result<()> {
        let plaintext = random_bytes(16);
        let ciphertext = encrypt(&mut self.kms, key_id, &plaintext).await?;
        self.acknowledged
            .lock()
            .unwrap()
            .ciphertexts
            .push((ciphertext, plaintext));
        Ok(())
    }

    async fn revoke(&mut self) -> anyhow::Result<()> {
        let key_id = create_key(&mut self.kms, false).await?;
        self.kms
            .disable_key(within(
                DisableKeyRequest {
                    key_id: key_id.clone(),
                },
                CALL,
            ))
            .await?;
        let status = self
            .admin
            .region_status(within(RegionStatusRequest {}, CALL))
            .await?
            .into_inner();
        let report = status
            .health
            .and_then(|health| health.continuous_backup)
            .context("no report")?;
        let mut acknowledged = self.acknowledged.lock().unwrap();
        acknowledged.revocations.push((key_id, status.state_hash_index));
        acknowledged.covered_index = acknowledged.covered_index.max(report.covered_index);
        Ok(())
    }
}

/// Injects one of three faults. A rotation adds its root key file to `root_keys`.
async fn inject(cluster: &Cluster, fault: usize, root_keys: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    match fault {
        0 => {
            let leader = wait_for_leader(cluster, LOST).await?;
            cluster.kill(&leader)?;
            cluster.start(&leader)?;
            cluster.region_ready(LOST).await
        }
        1 => purge_logs(cluster, LOST).await,
        _ => {
            let file = cluster.folder().join(format!("root-{}.key", root_keys.len()));
            root_keys.push(file.clone());
            for step in [["--yes", "--key-file-out"], ["--resume", "--key-file"]] {
                let mut command = tokio::process::Command::new(&cluster.binaries().kmsctl);
                command
                    .arg("--config")
                    .arg(cluster.kmsctl_config())
                    .args(["seal", "rotate"])
                    .args(step);
                let output = command.arg(&file).kill_on_drop(true).output().await?;
                ensure!(output.status.success(), "{output:?}");
            }
            Ok(())
        }
    }
}

/// Restores with whichever root key the newest backup needs, and returns the last restored log index.
fn restore(cluster: &Cluster, root_keys: &[PathBuf]) -> anyhow::Result<u64> {
    for file in root_keys.iter().rev().filter(|file| file.exists()) {
        fs::copy(file, cluster.folder().join(LOST).join("root.key"))?;
        let output = match offline(cluster, "restore", &["--from-newest"]) {
            Err(error) if error.to_string().contains("it needs root key") => continue,
            output => output?,
        };
        let index = output
            .split_once("up to index ")
            .and_then(|(_, rest)| rest.split_once('.'));
        return Ok(index.context(output.clone())?.0.parse()?);
    }
    anyhow::bail!("no root key opens the newest backup")
}

/// Runs one disaster, counts its faults, and returns what the restored region was checked against.
async fn disaster(server: &S3Server, round: usize, faults: &mut [usize; 3]) -> anyhow::Result<Acknowledged> {
    let sections = in_bucket(server, &format!("round-{round}"));
    let mut cluster = TestCluster::make("disaster", &[LOST], 3, |_| ()).await?;
    start_requiring(&cluster, &sections).await?;
    let mut root_keys = vec![cluster.folder().join("root-0.key")];
    fs::copy(cluster.folder().join(LOST).join("root.key"), &root_keys[0])?;
    let (acknowledged, mut callers) = (Arc::<Mutex<Acknowledged>>::default(), JoinSet::new());
    let stop = tokio::sync::watch::Sender::new(());
    for node in cluster.nodes() {
        let caller = Caller {
            kms: cluster.kms(&node)?,
            admin: cluster.admin(&node)?,
            acknowledged: Arc::clone(&acknowledged),
        };
        for caller in [caller.clone(), caller] {
            // The future of an import is not `Send`, so each caller gets a thread.
            let (runtime, mut stopped) = (tokio::runtime::Handle::current(), stop.subscribe());
            callers.spawn_blocking(move || {
                runtime.block_on(async {
                    tokio::select! {
                        () = caller.run() => {}
                        _ = stopped.changed() => {}
                    }
                })
            });
        }
    }
    until("an import and a covered revocation", SETTLED, || async {
        let seen = acknowledged.lock().unwrap();
        ensure!(
            seen.imports > 0
                && seen
                    .revocations
                    .iter()
                    .any(|(_, index)| *index <= seen.covered_index)
        );
        Ok(())
    })
    .await?;
    // The short form has one round, which must meet every fault.
    for fault in (0..3).filter(|_| round == 0) {
        faults[fault] += 1;
        inject(&cluster, fault, &mut root_keys).await?;
    }
    let random_faults = async {
        loop {
            let fault = rand::random_range(0..3);
            faults[fault] += 1;
            if let Err(error) = inject(&cluster, fault, &mut root_keys).await {
                break error;
            }
            tokio::time::sleep(Duration::from_millis(rand::random_range(0..1_000))).await;
        }
    };
    let lifetime = Duration::from_millis(rand::random_range(0..6_000));
    if let Ok(error) = tokio::time::timeout(lifetime, Box::pin(random_faults)).await {
        return Err(error);
    }
    lose_all_disks(&mut cluster, &sections)?;
    drop(stop);
    callers.join_all().await;

    let mut seen = std::mem::take(&mut *acknowledged.lock().unwrap());
    let restored_index = restore(&cluster, &root_keys)?;
    ensure!(
        restored_index >= seen.covered_index,
        "restored {restored_index} of {}",
        seen.covered_index
    );
    start_restored(&cluster).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    for (ciphertext, plaintext) in &seen.ciphertexts {
        ensure!(decrypt(&mut kms, ciphertext).await? == *plaintext);
    }
    seen.revocations.retain(|(_, index)| *index <= restored_index);
    for (key_id, _) in &seen.revocations {
        ensure!(
            describe(&mut kms, key_id).await?.key_state == "Disabled",
            "{key_id} is enabled again"
        );
    }
    cluster.passed();
    Ok(seen)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_returned_ciphertext_decrypts_after_all_disks_are_lost() -> anyhow::Result<()> {
    let Some(server) = S3Server::start(LABEL).await? else {
        return Ok(());
    };
    let (rounds, mut faults, mut ciphertexts, mut revocations) = (rounds(1, 50), [0; 3], 0, 0);
    for round in 0..rounds {
        let seen = Box::pin(disaster(&server, round, &mut faults))
            .await
            .with_context(|| format!("round {round}"))?;
        ciphertexts += seen.ciphertexts.len();
        revocations += seen.revocations.len();
    }
    let [kills, purges, rotations] = faults;
    let text = format!(
        "{rounds}, with {ciphertexts} ciphertexts and {revocations} revocations; faults begun: {kills} leader \
         changes, {purges} purges, {rotations} root key rotations"
    );
    figure(LABEL, &text);
    Ok(())
}
