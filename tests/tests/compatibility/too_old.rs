//! A member or a peer that is older than the previous release gets the upgrade step, and nothing is lost by trying.

mod member;
mod peer;

use kms_harness::calls::reported;
use kms_harness::cluster::Cluster;

const EAST: &str = "us-east-1";

/// The commits and levels of the newest release that is too old, and of the only one that reports no level.
const OLD_RELEASES: [(&str, u32); 2] = [("cede5b97", 14), ("490e71a", 1)];

/// What every message about a region below the floor advises.
const UPGRADE_STEP: &str = "upgrade all nodes of";

/// Waits until status fails because `region` is too old, and checks that it advises nothing but the upgrade.
async fn expect_upgrade_advice(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    let report = reported(cluster, "upgrade_required", region).await?;
    let problems = report["Problems"].to_string();
    for wrong_advice in ["disaster promote", "kmsd restore", "remove-node"] {
        assert!(!problems.contains(wrong_advice), "{report:#}");
    }
    assert!(cluster.kmsctl(&["status"]).is_err(), "{report:#}");
    Ok(())
}

#[track_caller]
fn assert_mentions(text: impl ToString, words: &str) {
    let text = text.to_string();
    assert!(text.to_lowercase().contains(words), "{text}");
}
