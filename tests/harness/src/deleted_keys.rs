//! Deletes keys permanently, by moving the clocks past their waiting period.

use crate::calls::{CALL, SETTLED, any_kms, create_key, describe, ensure_deleted};
use crate::cluster::Cluster;
use crate::faults::{DAY_MS, move_clock};
use crate::ledger::within;
use crate::replacement::wait_for_leader;
use crate::wait::until;
use anyhow::ensure;
use kms_proto::kms::v1::ScheduleKeyDeletionRequest;
use std::time::UNIX_EPOCH;

/// How far all clocks are ahead after [`delete_for_good`].
pub const CLOCK_OFFSET_MS: i64 = 9 * DAY_MS;

/// Creates a single-Region key, and returns its ARN.
pub async fn new_key_arn(cluster: &Cluster, region: &str) -> anyhow::Result<String> {
    let mut kms = any_kms(cluster, region)?;
    let key_id = create_key(&mut kms, false).await?;
    Ok(describe(&mut kms, &key_id).await?.arn)
}

/// Schedules the deletion of the keys, and waits until they are gone. The clocks must not have been moved
/// before.
pub async fn delete_for_good(cluster: &Cluster, region: &str, keys: &[&String]) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, region)?;
    for key in keys {
        let request = ScheduleKeyDeletionRequest {
            key_id: String::clone(key),
            pending_window_in_days: Some(7),
        };
        kms.schedule_key_deletion(within(request, CALL)).await?;
    }

    // The waiting period starts when the region's time next advances.
    move_clocks(cluster, region, DAY_MS).await?;
    move_clocks(cluster, region, CLOCK_OFFSET_MS).await?;

    for key in keys {
        let is_deleted = || async { ensure_deleted(&mut kms.clone(), key).await };
        until("the key to be deleted", SETTLED, is_deleted).await?;
    }
    Ok(())
}

/// Moves all clocks, and waits until the region's time has followed.
pub async fn move_clocks(cluster: &Cluster, region: &str, offset_ms: i64) -> anyhow::Result<()> {
    /// A time that differs by less than this counts as the same. Every move is much larger.
    const MARGIN_S: i64 = 60;

    let target = i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())? + offset_ms / 1_000 - MARGIN_S;
    for node in cluster.nodes() {
        move_clock(cluster, &node, offset_ms)?;
    }

    until("the region's time to follow its clocks", SETTLED, || async {
        let leader = wait_for_leader(cluster, region).await?;
        let time = cluster.status(&leader).await?.log_time;
        ensure!(time.unwrap_or_default().seconds > target, "it is {time:?}");

        // Until a node knows the region's new time, it assumes that its own clock is wrong, and rejects new
        // signatures.
        for node in cluster.nodes_of(region) {
            if let Ok(status) = cluster.status(&node).await {
                let Some(ahead_ms) = status.clock_offset_ms else {
                    anyhow::bail!("{node} does not know the region's time");
                };
                ensure!(
                    ahead_ms.abs() < MARGIN_S * 1_000,
                    "{node} is {ahead_ms} ms ahead of the region's time"
                );
            }
        }
        Ok(())
    })
    .await
}
