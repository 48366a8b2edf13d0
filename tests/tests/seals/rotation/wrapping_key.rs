//! When a replaced wrapping key retires, and the schedule of rotations.

use super::{HOUR_MS, administrator, audited, call_as, keys, keys_when, move_clocks, region, session};
use aws_credential_types::Credentials;
use kms_harness::calls::{SETTLED, kmsctl_json, same_state_hash};
use kms_harness::cluster::Cluster;
use kms_harness::seals::{REGION, Witness, assert_fails, restart_all};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::admin::v1::KeyHierarchy;

/// Moves all clocks, and waits until `user` can call at that time.
async fn advance_to(cluster: &Cluster, user: &Credentials, offset_ms: i64) -> anyhow::Result<()> {
    move_clocks(cluster, offset_ms).await?;
    let calling = || call_as(cluster, REGION, user, offset_ms);
    until("a call at the new time", SETTLED, calling).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn old_wrapping_key_retires_when_its_sessions_expire_or_are_ended() -> anyhow::Result<()> {
    let cluster = TestCluster::start("wrapping-key", &[REGION], 3).await?;
    let (witness, user) = (
        Witness::create(&cluster, REGION).await?,
        administrator(&cluster).await?,
    );
    let (first, oldest) = (
        keys(&cluster).await?.wrapping_key_id,
        session(&cluster, &user, 0).await?,
    );
    assert_fails(
        region(&cluster, &["end-sessions", "--yes"]),
        &["no session needs"],
    );

    let printed = region(&cluster, &["rotate-wrapping-key"])?;
    assert!(
        printed.contains(&format!("Key {first} is retiring: sessions can need it until")),
        "{printed}"
    );
    advance_to(&cluster, &user, 35 * HOUR_MS).await?;
    call_as(&cluster, REGION, &oldest, 35 * HOUR_MS).await?;
    let retiring = keys(&cluster).await?.retiring_wrapping_keys;
    assert_eq!(
        retiring
            .iter()
            .map(|key| (key.id, key.secret_count))
            .collect::<Vec<_>>(),
        [(first, 0)]
    );
    let later = session(&cluster, &user, 35 * HOUR_MS).await?;

    let now = 37 * HOUR_MS;
    advance_to(&cluster, &user, now).await?;
    keys_when(&cluster, "the old key to retire", |keys| {
        keys.retiring_wrapping_keys.is_empty()
    })
    .await?;
    call_as(&cluster, REGION, &later, now).await?;

    assert_fails(
        region(&cluster, &["rotate-wrapping-key", "--end-sessions"]),
        &["--yes"],
    );
    region(&cluster, &["rotate-wrapping-key", "--end-sessions", "--yes"])?;
    assert!(keys(&cluster).await?.retiring_wrapping_keys.is_empty());
    same_state_hash(&cluster, REGION).await?;
    let ended = call_as(&cluster, REGION, &later, now)
        .await
        .unwrap_err()
        .to_string();
    assert!(ended.contains("security token"), "{ended}");
    call_as(&cluster, REGION, &session(&cluster, &user, now).await?, now).await?;

    let scheduled = kmsctl_json(
        &cluster,
        REGION,
        &["region", "rotate-wrapping-key", "--every-days", "1"],
    )?;
    assert_eq!(scheduled["WrappingKeyPeriodDays"], 1, "{scheduled}");
    assert_eq!(keys(&cluster).await?.wrapping_key_id, first + 2);
    // Several periods without a running region cause one rotation.
    let now = now + 100 * HOUR_MS;
    advance_to(&cluster, &user, now).await?;
    let is_rotated = |keys: &KeyHierarchy| {
        keys.wrapping_key_id > first + 2
            && keys
                .retiring_wrapping_keys
                .iter()
                .all(|key| key.secret_count == 0)
    };
    keys_when(&cluster, "the scheduled rotation", is_rotated).await?;
    region(&cluster, &["rotate-wrapping-key", "--no-schedule"])?;

    restart_all(&cluster, REGION)?;
    witness.check(&cluster).await?;
    advance_to(&cluster, &user, now).await?;
    let last = keys(&cluster).await?;
    assert_eq!(
        (last.wrapping_key_id, last.wrapping_key_period_days),
        (first + 3, None)
    );
    audited(
        &cluster,
        &[
            "RotateWrappingKey",
            "ActivateWrappingKey",
            "EndSessions",
            "RetireWrappingKey",
        ],
    )
    .await?;
    cluster.passed();
    Ok(())
}
