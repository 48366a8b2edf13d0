//! No fault of one HSM fails a call, and no secret leaves the processes' memory meanwhile.

use anyhow::{Context, ensure};
use kms_harness::calls::{CALL, SETTLED, create_key, encrypt};
use kms_harness::canaries::Canaries;
use kms_harness::client::{Kms, exception};
use kms_harness::hsm_region::{HsmRegion, REGION, refusal};
use kms_harness::ledger::{decrypt, within};
use kms_harness::softhsm::Fault;
use kms_harness::wait::{until, until_true};
use kms_proto::kms::v1::GenerateDataKeyRequest;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

const PASSWORD: &str = "canary-pin-5f3a9c71";
const PLAINTEXT: &[u8] = b"canary-plaintext-for-an-hsm-key";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn faults_of_one_hsm_fail_no_call_and_leak_no_secret() -> anyhow::Result<()> {
    let verbose = "info,kms_server=trace,kms_hsm=trace";
    let made = HsmRegion::make("hsm-faults", 3, |plan| plan.log_filter = verbose.to_owned());
    let Some(mut region) = made.await? else {
        return Ok(());
    };
    region.hsms.a.set_pin(PASSWORD);
    region.hsms.b.set_pin(PASSWORD);
    region.bring_up(PASSWORD).await?;
    region.connect().await?;
    let key = region.create_key().await?;
    let request = GenerateDataKeyRequest {
        key_id: key.clone(),
        number_of_bytes: Some(32),
        ..Default::default()
    };
    let data_key = region
        .kms()?
        .generate_data_key(within(request, CALL))
        .await?
        .into_inner();

    let node_ids = || -> Vec<_> {
        let nodes = region.cluster.nodes();
        nodes
            .iter()
            .map(|node| region.cluster.node(node).running())
            .collect()
    };
    let before = node_ids();
    each_fault_under_load(&region, &key).await?;
    let errors = both_hsms_hang(&region, &key).await?;
    assert_eq!(node_ids(), before, "no node has restarted");

    let mut canaries = Canaries::default();
    canaries.add("the PIN", PASSWORD.as_bytes());
    canaries.add("a plaintext", PLAINTEXT);
    canaries.add("a data key", &data_key.plaintext);
    no_secret_is_visible(&region, &canaries, &errors)?;
    region.passed();
    Ok(())
}

#[derive(Default)]
struct Load {
    stop: AtomicBool,
    round_trips: AtomicUsize,
}

async fn round_trip(kms: &mut Kms, key: &str) -> anyhow::Result<()> {
    let ciphertext = encrypt(kms, key, PLAINTEXT).await?;
    ensure!(
        decrypt(kms, &ciphertext).await? == PLAINTEXT,
        "the plaintext has changed"
    );
    Ok(())
}

async fn each_fault_under_load(region: &HsmRegion, key: &str) -> anyhow::Result<()> {
    // Each fault, and whether the HSM must leave service while it lasts.
    let faults = [
        ("hang", Fault::Hang, true),
        ("slow", Fault::Slow(Duration::from_millis(50)), false),
        ("device error", Fault::DeviceError, true),
        ("lost sessions", Fault::LostSessions, false),
        ("lost token", Fault::LostToken, true),
        ("locked PIN", Fault::LockedPin, true),
        ("own IV", Fault::IvAppended, true),
    ];
    for (name, fault, leaves_service) in faults {
        let (load, mut callers) = (Arc::new(Load::default()), JoinSet::new());
        for node in region.cluster.nodes().iter().cycle().take(6) {
            let (mut kms, key, load) = (region.cluster.kms(node)?, key.to_owned(), Arc::clone(&load));
            callers.spawn(async move {
                while !load.stop.load(Ordering::Relaxed) {
                    round_trip(&mut kms, &key).await?;
                    load.round_trips.fetch_add(1, Ordering::Relaxed);
                }
                anyhow::Ok(())
            });
        }
        let more_calls = || {
            let (load, target) = (&load, load.round_trips.load(Ordering::Relaxed) + 30);
            until_true("calls to complete", SETTLED, move || async move {
                load.round_trips.load(Ordering::Relaxed) >= target
            })
        };
        let scenario = async {
            more_calls().await?;
            region.hsms.a.inject(fault);
            if leaves_service {
                region.wait_for_hsms(["DOWN", "UP"]).await?;
            }
            more_calls().await?;
            region.hsms.a.heal();
            region.wait_for_hsms(["UP", "UP"]).await?;
            let served = region.hsms.a.encryptions();
            until_true("hsm-a to serve", SETTLED, || async {
                region.hsms.a.encryptions() > served
            })
            .await
        };
        tokio::select! {
            outcome = scenario => outcome.context(name)?,
            Some(failed) = callers.join_next() => failed?.context(name)?,
        }
        load.stop.store(true, Ordering::Relaxed);
        for caller in callers.join_all().await {
            caller.context(name)?;
        }
    }
    Ok(())
}

/// Returns the errors that callers and operators see.
async fn both_hsms_hang(region: &HsmRegion, key: &str) -> anyhow::Result<String> {
    let mut kms = region.kms()?;
    let ciphertext = encrypt(&mut kms, key, PLAINTEXT).await?;
    let ordinary = create_key(&mut kms, false).await?;
    region.hsms.a.inject(Fault::Hang);
    region.hsms.b.inject(Fault::Hang);

    let mut waiting = JoinSet::new();
    for _ in 0..40 {
        let (mut kms, ciphertext) = (region.kms()?, ciphertext.clone());
        waiting.spawn(async move { decrypt(&mut kms, &ciphertext).await.unwrap_err() });
    }
    round_trip(&mut kms, &ordinary).await?;
    assert!(
        waiting.try_join_next().is_none(),
        "the ordinary key did not wait for the HSMs"
    );
    let mut errors = String::new();
    for error in waiting.join_all().await {
        let status: tonic::Status = error.downcast()?;
        let retryable = [
            "KeyUnavailableException",
            "ThrottlingException",
            "DependencyTimeoutException",
        ];
        assert!(retryable.contains(&exception(&status).as_str()), "{status:?}");
        errors += status.message();
    }

    region.wait_for_hsms(["DOWN", "DOWN"]).await?;
    assert_eq!(
        refusal(decrypt(&mut kms, &ciphertext).await),
        "KeyUnavailableException"
    );
    round_trip(&mut kms, &ordinary).await?;
    create_key(&mut kms, false).await?;
    errors += &region
        .cluster
        .kmsctl(&["--context", REGION, "key-stores", "status"])?;

    region.hsms.a.heal();
    region.hsms.b.heal();
    region.wait_for_hsms(["UP", "UP"]).await?;
    until("the key to work", SETTLED, || async {
        round_trip(&mut region.kms()?, key).await
    })
    .await?;
    Ok(errors)
}

fn no_secret_is_visible(region: &HsmRegion, canaries: &Canaries, errors: &str) -> anyhow::Result<()> {
    let cluster = &region.cluster;
    assert_eq!(canaries.found_in(errors.as_bytes(), None), None);
    for node in cluster.nodes() {
        let workers = region.workers(&node)?;
        assert!(workers.len() >= 2, "{workers:?}");
        for process in workers.into_iter().chain(cluster.node(&node).running()) {
            // Only root can read the environment of a process that protects its memory.
            let environment = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
            let visible = [fs::read(format!("/proc/{process}/cmdline"))?, environment].concat();
            assert_eq!(canaries.found_in(&visible, None), None, "process {process}");
        }
    }
    cluster.stop_all()?;
    let mut audited = Canaries::default();
    audited.add("an audit record", b"CreateCustomKeyStore");
    assert!(
        search(&cluster.folder().join(REGION), &audited)?.is_some(),
        "the search covers the audit trail"
    );
    assert_eq!(search(cluster.folder(), canaries)?, None);
    Ok(())
}

/// Searches the logs, audit trails, configurations and data below `path`.
fn search(path: &Path, canaries: &Canaries) -> anyhow::Result<Option<String>> {
    if !path.is_dir() {
        let found = canaries.found_in(&fs::read(path)?, None);
        return Ok(found.map(|found| format!("{}: {found}", path.display())));
    }
    for entry in fs::read_dir(path)? {
        if let Some(found) = search(&entry?.path(), canaries)? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}
