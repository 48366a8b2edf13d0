//! Keys that are deleted or expire while callers need them.

use super::{AT_MOST_WARNINGS, US, expect_problem, expect_resolved, run_printed_commands};
use anyhow::ensure;
use kms_harness::batches::numbered;
use kms_harness::calls::{SETTLED, any_kms, create_key, describe, encrypt, reported};
use kms_harness::cluster::Cluster;
use kms_harness::faults::move_clock;
use kms_harness::imports::{import, import_request_for, prepare_import, rotate_now};
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::terminal::on_terminal;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::{CreateKeyRequest, ImportKeyMaterialRequest};
use serde_json::json;
use std::time::{Duration, SystemTime};

const DELETING: &str = "deleting_needed_key";
const EXPIRES: &str = "key_material_expires";
const EXPIRY_METRIC: &str = "kms_key_material_expires_timestamp_seconds";

fn metric(cluster: &Cluster, name: &str) -> anyhow::Result<f64> {
    gauge(cluster, &NodeName::new(US, 1), name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn deletion_and_expiry_warn_until_the_owner_acts() -> anyhow::Result<()> {
    let cluster = TestCluster::start("status-keys", &[US], 1).await?;
    deny_a_caller(&cluster).await?;
    delete_a_needed_key(&cluster).await?;
    delete_a_used_key(&cluster).await?;
    let_an_older_material_expire(&cluster).await?;
    cluster.passed();
    Ok(())
}

/// Neither an unauthorized caller nor a call that manages the key shows that it is needed.
async fn deny_a_caller(cluster: &Cluster) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, US)?;
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": {"AWS": "111122223333"}, "Action": "kms:*", "Resource": "*"},
        {"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*"},
    ]});
    let request = CreateKeyRequest {
        policy: Some(policy.to_string()),
        ..Default::default()
    };
    let created = kms.create_key(request).await?.into_inner();
    let key_id = created.key_metadata.unwrap_or_default().key_id;
    cluster.kmsctl(&["keys", "schedule-deletion", &key_id])?;

    assert!(encrypt(&mut kms, &key_id, b"x").await.is_err());
    assert!(cluster.kmsctl(&["keys", "enable", &key_id]).is_err());
    assert_eq!(metric(cluster, "kms_pending_deletion_calls_total")?, 0.0);
    expect_resolved(cluster, DELETING, US).await
}

async fn delete_a_needed_key(cluster: &Cluster) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, US)?;
    let key_id = create_key(&mut kms, false).await?;
    cluster.kmsctl(&["keys", "schedule-deletion", &key_id])?;
    assert!(encrypt(&mut kms, &key_id, b"x").await.is_err());

    reported(cluster, DELETING, &format!("{key_id} will be deleted in")).await?;
    let problem = expect_problem(cluster, DELETING, US, AT_MOST_WARNINGS).await?;
    assert!(run_printed_commands(cluster, &problem)?.contains("Encrypt"));
    assert!(
        !cluster
            .kmsctl(&["keys", "last-usage", &key_id])?
            .contains("Encrypt")
    );

    // A new deletion does not inherit the refusals of an earlier one.
    cluster.kmsctl(&["keys", "cancel-deletion", &key_id])?;
    cluster.kmsctl(&["keys", "schedule-deletion", &key_id])?;
    expect_resolved(cluster, DELETING, US).await?;

    kms.batch_encrypt(numbered(&key_id, 5, 2)).await?;
    assert_eq!(metric(cluster, "kms_pending_deletion_calls_total")?, 6.0);
    assert_eq!(metric(cluster, "kms_pending_deletion_needed_keys")?, 1.0);

    cluster.kmsctl(&["keys", "cancel-deletion", &key_id])?;
    assert_eq!(metric(cluster, "kms_pending_deletion_needed_keys")?, 0.0);
    expect_resolved(cluster, DELETING, US).await
}

/// No caller is refused here.
async fn delete_a_used_key(cluster: &Cluster) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, US)?;
    let key_id = create_key(&mut kms, false).await?;
    encrypt(&mut kms, &key_id, b"x").await?;

    let (status, screen) = on_terminal(cluster, US, &format!("keys schedule-deletion {key_id}"), "no")?;
    assert!(
        status != Some(0) && screen.contains("was last used at"),
        "{screen}"
    );
    assert_eq!(describe(&mut kms, &key_id).await?.key_state, "Enabled");

    let script = super::kmsctl(cluster, &cluster.kmsctl_config())
        .args(["keys", "schedule-deletion", &key_id])
        .output()?;
    let warning = String::from_utf8(script.stderr)?;
    assert!(
        script.status.success() && warning.contains("was last used at"),
        "{warning}"
    );

    reported(cluster, DELETING, "It was last used").await?;
    let problem = expect_problem(cluster, DELETING, US, AT_MOST_WARNINGS).await?;
    assert!(run_printed_commands(cluster, &problem)?.contains("Encrypt"));

    // Unlike a refusal, the use outlasts a restart.
    cluster.stop_all()?;
    cluster.start_all()?;
    cluster.region_ready(US).await?;
    reported(cluster, DELETING, &key_id).await?;
    assert_eq!(metric(cluster, "kms_pending_deletion_needed_keys")?, 1.0);

    cluster.kmsctl(&["keys", "cancel-deletion", &key_id])?;
    expect_resolved(cluster, DELETING, US).await
}

fn expiring_in(hours: u64, request: ImportKeyMaterialRequest) -> ImportKeyMaterialRequest {
    ImportKeyMaterialRequest {
        expiration_model: None,
        valid_to: Some((SystemTime::now() + Duration::from_secs(hours * 3_600)).into()),
        ..request
    }
}

async fn let_an_older_material_expire(cluster: &Cluster) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, US)?;
    let older = [1_u8; 32];
    let request = prepare_import(kms.clone(), &older).await?;
    let key_id = request.key_id.clone();
    assert!(encrypt(&mut kms, &key_id, b"x").await.is_err());
    assert_eq!(
        metric(cluster, EXPIRY_METRIC)?,
        f64::INFINITY,
        "nothing is imported yet"
    );

    import(&mut kms, expiring_in(15 * 24, request)).await?;
    let valid_to = describe(&mut kms, &key_id).await?.valid_to.unwrap_or_default();
    assert_eq!(metric(cluster, EXPIRY_METRIC)? as i64, valid_to.seconds);
    expect_resolved(cluster, EXPIRES, US).await?;

    let mut request = import_request_for(&mut kms, &key_id, &[2; 32]).await?;
    request.import_type = Some("NEW_KEY_MATERIAL".to_owned());
    import(&mut kms, request).await?;
    rotate_now(&mut kms, &key_id).await?;
    let request = import_request_for(&mut kms, &key_id, &older).await?;
    import(&mut kms, expiring_in(1, request)).await?;
    reported(cluster, EXPIRES, &format!("{key_id} expires in")).await?;

    move_clock(cluster, &NodeName::new(US, 1), 2 * 3_600_000)?;
    until("the material to expire", SETTLED, || async {
        let state = describe(&mut kms.clone(), &key_id).await?.key_state;
        ensure!(state == "PendingImport", "it is {state}");
        Ok(())
    })
    .await?;
    assert!(encrypt(&mut kms, &key_id, b"x").await.is_err());
    reported(cluster, EXPIRES, "is missing. A caller was refused").await?;
    assert!(metric(cluster, EXPIRY_METRIC)?.is_finite());

    // A step of the clock does not end the warning.
    move_clock(cluster, &NodeName::new(US, 1), 5 * 3_600_000)?;
    until("the node to use the new time", SETTLED, || async {
        let offset_s = metric(cluster, "kms_clock_offset_seconds")?;
        ensure!(offset_s.abs() < 1.0, "its clock is off by {offset_s} s");
        Ok(())
    })
    .await?;
    assert!(metric(cluster, EXPIRY_METRIC)?.is_finite());

    let request = import_request_for(&mut kms, &key_id, &older).await?;
    import(&mut kms, request).await?;
    assert_eq!(metric(cluster, EXPIRY_METRIC)?, f64::INFINITY);
    expect_resolved(cluster, EXPIRES, US).await
}
