//! Records are never lost undetected, whether a running node's files are damaged or requests flood the trail.

use super::{REGION, SOON, findings, search};
use kms_harness::audit::{export, only_segment};
use kms_harness::calls::{CALL, SETTLED, create_key};
use kms_harness::client::Kms;
use kms_harness::ledger::within;
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_proto::kms::v1::EncryptRequest;
use std::fs;
use std::path::Path;
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_damaged_under_a_running_node_are_reported() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_files", &[REGION], 1).await?;
    let node = NodeName::new(REGION, 1);
    let folder = cluster.node(&node).data().join("audit");
    let mut kms = cluster.kms(&node)?;
    type Damage = fn(&Path) -> std::io::Result<()>;
    let damages: [(&str, Damage); 4] = [
        ("deleted", |file| fs::remove_file(file)),
        ("truncated", |file| fs::write(file, "")),
        ("replaced", |file| {
            let edited = file.with_extension("edited");
            fs::write(
                &edited,
                fs::read_to_string(file)?.replace("CreateKey", "ListKeys"),
            )?;
            fs::rename(edited, file)
        }),
        ("deleted", |file| fs::remove_dir_all(file.parent().unwrap())),
    ];
    for (count, (verb, damage)) in (1..).zip(damages) {
        let files = folder.read_dir()?.map(|entry| entry.unwrap().path());
        let active = files
            .filter(|path| path.extension().is_some_and(|kind| kind == "jsonl"))
            .max()
            .unwrap();
        damage(&active)?;
        // An idle node detects the damage too.
        if count == 1 {
            until("a new segment", SOON, || async { only_segment(&folder) }).await?;
        }
        let key = create_key(&mut kms, false).await?;
        assert_eq!(search(&cluster, REGION, &["--on", &key])?.len(), 1, "{verb}");
        let gaps = search(&cluster, REGION, &["--event", "LinesLost"])?;
        let cause = format!("{} was {verb}", active.file_name().unwrap().display());
        assert!(
            gaps.iter()
                .any(|gap| gap["serviceEventDetails"]["cause"].to_string().contains(&cause)),
            "{gaps:?}"
        );
        let found = findings(&cluster)?;
        assert!(found.contains("exit status: 8"), "{verb}: {found}");
        assert!(gauge(&cluster, &node, "kms_audit_files_damaged_total")? >= f64::from(count));
    }
    cluster.passed();
    Ok(())
}

/// Encrypts with a context that does not compress. Returns whether the call succeeded.
async fn encrypt_with_context(mut kms: Kms, key_id: String, bytes: usize) -> bool {
    let noise = (0..bytes / 32).map(|_| format!("{:032x}", rand::random::<u128>()));
    let request = EncryptRequest {
        key_id,
        plaintext: b"x".to_vec(),
        encryption_context: [("noise".into(), noise.collect()), ("tenant".into(), "7".into())].into(),
        ..Default::default()
    };
    kms.encrypt(within(request, CALL)).await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn a_flood_of_calls_evicts_no_change() -> anyhow::Result<()> {
    let cluster = TestCluster::make("audit_flood", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    append_config(&cluster, &node, "[audit]\nsize_max_mib = 64")?;
    cluster.bring_up().await?;
    let mut kms = cluster.kms(&node)?;
    let key = create_key(&mut kms, false).await?;
    let created = search(&cluster, REGION, &["--event", "CreateKey"])?;

    assert!(!encrypt_with_context(kms.clone(), key.clone(), 250_000).await);
    let rejected = search(&cluster, REGION, &["--event", "Encrypt"])?.remove(0);
    assert!(
        rejected.to_string().len() < 8_192,
        "a rejected call has a large record"
    );
    let parameters = &rejected["requestParameters"];
    assert_eq!(parameters["keyId"], key);
    assert_eq!(
        parameters["encryptionContext"],
        serde_json::json!({ "tenant": "7" })
    );
    assert!(parameters["bytes"].as_u64() > Some(249_000), "{parameters}");

    let mut flood = JoinSet::new();
    for _ in 0..32 {
        let (kms, key) = (kms.clone(), key.clone());
        flood.spawn(async move {
            loop {
                encrypt_with_context(kms.clone(), key.clone(), 8_000).await;
            }
        });
    }
    until("the oldest records to be evicted", 5 * SETTLED, || async {
        anyhow::ensure!(
            gauge(&cluster, &node, "kms_audit_removed_early_total")? > 0.0,
            "not yet"
        );
        Ok(())
    })
    .await?;
    flood.shutdown().await;
    until("the trail to fit its limit", SETTLED, || async {
        anyhow::ensure!(
            gauge(&cluster, &node, "kms_audit_bytes")? <= f64::from(64 << 20),
            "not yet"
        );
        Ok(())
    })
    .await?;
    assert_eq!(search(&cluster, REGION, &["--on", &key, "--changes"])?, created);
    let exported = export(&cluster, "flooded.jsonl", &[])?;
    assert!(exported.iter().any(|event| event.event_name == "CreateKey"));

    // The main trail refers to the chain of changes, so deleting that chain is detected.
    cluster.stop(&node)?;
    fs::remove_dir_all(cluster.node(&node).data().join("audit/changes"))?;
    cluster.start(&node)?;
    cluster.region_ready(REGION).await?;
    let found = findings(&cluster)?;
    assert!(
        found.contains("exit status: 8") && found.contains("us-east-1/1 (changes)"),
        "{found}"
    );
    cluster.passed();
    Ok(())
}
