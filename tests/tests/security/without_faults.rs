//! The binaries that users get are built without the `faults` feature, and contain none of its hooks.

use kms_domain::feature_level::FEATURE_LEVEL;
use kms_harness::calls::{any_kms, create_key, describe, encrypt, log_lines, status};
use kms_harness::faults::{self, DAY_MS};
use kms_harness::files::private_folder;
use kms_harness::ledger::decrypt;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;

const REGION: &str = "us-east-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs binaries without the `faults` feature; scripts/test --integration builds them and runs this test"]
async fn node_serves_and_ignores_requests_to_inject_faults() -> anyhow::Result<()> {
    let mut cluster = TestCluster::make("without_faults", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    let data = cluster.node(&node).data();
    private_folder(&data)?;
    std::fs::write(data.join(faults::NEWEST_LEVEL), "1")?;
    let year_ahead = (
        "CONCORD_FAULT_CLOCK_OFFSET_MS".to_owned(),
        (365 * DAY_MS).to_string(),
    );
    cluster.set_environment(&node, vec![year_ahead]);
    cluster.bring_up().await?;

    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key, b"shipped").await?;
    assert_eq!(decrypt(&mut kms, &ciphertext).await?, b"shipped");
    let created = describe(&mut kms, &key).await?.creation_date.unwrap().seconds;
    assert!(
        created.abs_diff(jiff::Timestamp::now().as_second()) < 3_600,
        "created at {created}"
    );
    assert_eq!(status(&cluster, &node).await?.feature_level, FEATURE_LEVEL);
    assert_eq!(log_lines(&cluster, &node, "feature `faults`")?, [""; 0]);
    let binary = std::fs::read(&cluster.binaries().kmsd)?;
    let binary = String::from_utf8_lossy(&binary);
    for hook in ["CONCORD_FAULT_", faults::RATE_CLOCK, faults::KEYS_PER_ACCOUNT] {
        assert!(!binary.contains(hook), "kmsd reads {hook}, which injects faults");
    }
    let refused = faults::move_clock(&cluster, &node, DAY_MS)
        .unwrap_err()
        .to_string();
    assert!(refused.contains("without the `faults` feature"), "{refused}");
    cluster.passed();
    Ok(())
}
