//! Condition keys, service principals, policy validation, grants and `kmsctl policy check`.

use kms_harness::calls::{SETTLED, create_key, encrypt, kmsctl_json, status};
use kms_harness::client::{Kms, exception};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::faults::{DAY_MS, move_clock};
use kms_harness::interop::python;
use kms_harness::programs::run_python;
use kms_harness::replacement::{remove_node, wait_for_leader};
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_proto::kms::v1::{
    DisableKeyRequest, GetKeyLastUsageRequest, PutKeyPolicyRequest, ScheduleKeyDeletionRequest,
};
use serde_json::json;
use std::time::{Duration, SystemTime};

const REGION: &str = "us-east-1";
const SERVICES: &str = "\n[services]\ns3 = \"arn:aws:iam::444455556666:user/object-store\"\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn policies_and_grants_take_effect_or_are_reported() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("policies", "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::start("policies", &[REGION], 1).await?;
    cluster.create_aws_profiles().await?;
    let node = &cluster.nodes_of(REGION)[0];
    append_config(&cluster, node, SERVICES)?;
    cluster.stop(node)?;
    cluster.start(node)?;
    cluster.region_ready(REGION).await?;
    let arguments = [
        REGION.to_owned(),
        cluster.address(node, Endpoint::Http),
        cluster.binaries().kmsctl.display().to_string(),
        cluster.kmsctl_config().display().to_string(),
    ];
    run_python(&cluster, "policy_calls.py", &arguments, Duration::from_secs(180)).await?;
    cluster.passed();
    Ok(())
}

/// Creates a key that cannot be disabled or deleted within five days of a use.
async fn create_protected_key(kms: &mut Kms) -> anyhow::Result<String> {
    let key_id = create_key(kms, false).await?;
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {
            "Effect": "Deny", "Principal": "*", "Resource": "*",
            "Action": ["kms:DisableKey", "kms:ScheduleKeyDeletion"],
            "Condition": {"NumericLessThanEquals": {"kms:TrailingDaysWithoutKeyUsage": "5"}},
        },
    ]});
    let request = PutKeyPolicyRequest {
        key_id: key_id.clone(),
        policy: policy.to_string(),
        ..Default::default()
    };
    kms.put_key_policy(request).await?;
    Ok(key_id)
}

/// Calls DisableKey and ScheduleKeyDeletion, and returns `ok` or the exception name for each.
async fn disable_and_delete(kms: &mut Kms, key_id: &str) -> [String; 2] {
    let key_id = key_id.to_owned();
    let disabled = kms
        .disable_key(DisableKeyRequest {
            key_id: key_id.clone(),
        })
        .await;
    let request = ScheduleKeyDeletionRequest {
        key_id,
        pending_window_in_days: None,
    };
    let scheduled = kms.schedule_key_deletion(request).await;
    [disabled.err(), scheduled.err()]
        .map(|error| error.map_or("ok".to_owned(), |error| exception(&error).to_string()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trailing_days_count_unflushed_uses_on_other_members() -> anyhow::Result<()> {
    let denied = ["AccessDeniedException"; 2];
    let cluster = TestCluster::start("trailing-days", &[REGION], 3).await?;
    cluster.create_administrator(ACCOUNT).await?;
    let nodes = cluster.nodes_of(REGION);
    let leader = wait_for_leader(&cluster, REGION).await?;
    let follower = nodes.iter().find(|node| **node != leader).unwrap();
    let mut kms = cluster.kms(&leader)?;
    let used = create_protected_key(&mut kms).await?;
    let unused = create_protected_key(&mut kms).await?;
    assert_eq!(disable_and_delete(&mut kms, &unused).await, denied, "a new key");

    for node in &nodes {
        move_clock(&cluster, node, 10 * DAY_MS)?;
    }
    let next_week = prost_types::Timestamp::from(SystemTime::now()).seconds + 7 * DAY_MS / 1_000;
    // A node timestamps calls in cluster time, which lags behind a change of the clocks.
    for node in [&leader, follower] {
        until("the node to use the new time", SETTLED, || async {
            let log_time = status(&cluster, node).await?.log_time.unwrap_or_default();
            anyhow::ensure!(log_time.seconds > next_week, "the log time is {log_time}");
            let mut kms = cluster.kms(node)?;
            let probe = create_key(&mut kms, false).await?;
            let created = kms_harness::calls::describe(&mut kms, &probe)
                .await?
                .creation_date
                .unwrap_or_default();
            anyhow::ensure!(created.seconds > next_week, "the node's time is {created}");
            Ok(())
        })
        .await?;
    }

    encrypt(&mut cluster.kms(follower)?, &used, b"x").await?;
    assert_eq!(disable_and_delete(&mut kms, &used).await, denied, "a key in use");
    let usage = kms
        .get_key_last_usage(GetKeyLastUsageRequest { key_id: used.clone() })
        .await?;
    let operation = usage
        .into_inner()
        .key_last_usage
        .and_then(|usage| usage.operation);
    assert_eq!(operation.as_deref(), Some("Encrypt"));
    let administrator = format!("arn:aws:iam::{ACCOUNT}:user/administrator");
    for (key, decision) in [(&used, "explicitDeny"), (&unused, "allowed")] {
        let simulate = ["policy", "simulate", key, "DisableKey", "--as", &administrator];
        let simulated = kmsctl_json(&cluster, REGION, &simulate)?;
        assert_eq!(simulated["EvaluationResults"][0]["EvalDecision"], decision);
    }

    // A member that stops flushes its uses, but the others cannot tell that from a crash.
    cluster.stop(follower)?;
    assert_eq!(disable_and_delete(&mut kms, &used).await, denied, "a flushed use");
    assert_eq!(
        disable_and_delete(&mut kms, &unused).await,
        ["DependencyTimeoutException"; 2]
    );
    let request = DisableKeyRequest {
        key_id: unused.clone(),
    };
    let refusal = kms.disable_key(request).await.unwrap_err();
    let silent = format!("no answer from node {} of {REGION}.", follower.id);
    assert!(refusal.message().contains(&silent), "{refusal}");
    let unguarded = create_key(&mut kms, false).await?;
    assert_eq!(disable_and_delete(&mut kms, &unguarded).await, ["ok"; 2]);

    remove_node(&cluster, follower).await?;
    assert_eq!(disable_and_delete(&mut kms, &unused).await, ["ok"; 2]);
    cluster.passed();
    Ok(())
}
