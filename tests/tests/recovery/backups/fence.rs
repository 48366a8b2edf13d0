//! The requests that a fenced region rejects, and what it reports to operators.

use super::*;
use kms_harness::attempts::{Attempt, REPRESENTATIVES, Subject, attempt};
use kms_harness::crypto_calls::{create, external, key_of, refusal};
use kms_harness::service_model::{ENCRYPT, SYMMETRIC};
use kms_proto::kms::v1::{DeleteImportedKeyMaterialRequest, GenerateRandomRequest};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_region_rejects_key_use_and_pauses_backups() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("fence", &[LOST], 1).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let mut subjects = Vec::new();
    for (spec, usage) in REPRESENTATIVES {
        let key = create(&mut kms, key_of(spec, usage)).await?;
        subjects.push(Subject::of(&mut kms, key).await?);
    }
    let imported = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let (file, _) = back_up(&cluster, LOST, "fence.backup")?;
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let node = restore(&mut cluster, LOST, ["--from", &file]).await?;
    let folder = keep_backups(&cluster, &node, "")?;
    cluster.region_ready(LOST).await?;

    let mut kms = any_kms(&cluster, LOST)?;
    let is_fenced = |what: &str, answer: Result<(), tonic::Status>| {
        let refused = format!("{:?}", refusal(answer));
        assert!(
            refused.contains("KeyUnavailableException") && refused.contains("is fenced"),
            "{what}: {refused}"
        );
    };
    for operation in Attempt::ALL {
        let subject = subjects
            .iter()
            .find(|subject| subject.key.key_usage == operation.usage());
        let answer = attempt(&mut kms, *operation, subject.unwrap(), &subjects[0], None).await;
        is_fenced(&format!("{operation:?}"), answer);
    }
    let random = GenerateRandomRequest {
        number_of_bytes: Some(32),
        ..Default::default()
    };
    is_fenced(
        "GenerateRandom",
        kms.generate_random(within(random, CALL)).await.map(drop),
    );
    let key_id = subjects[0].id().to_owned();
    let deletion = ScheduleKeyDeletionRequest {
        key_id: key_id.clone(),
        pending_window_in_days: None,
    };
    is_fenced(
        "ScheduleKeyDeletion",
        kms.schedule_key_deletion(within(deletion, CALL)).await.map(drop),
    );
    let bytes = DeleteImportedKeyMaterialRequest {
        key_id: imported,
        ..Default::default()
    };
    is_fenced(
        "DeleteImportedKeyMaterial",
        kms.delete_imported_key_material(within(bytes, CALL))
            .await
            .map(drop),
    );

    // An operator can disable a key again before the fence is lifted.
    let unfence = |more: &str| cluster.kmsctl(&["--context", LOST, "region", "unfence", more]);
    let output = unfence("--dry-run")?;
    assert!(
        output.contains("resume from its state as of 20") && output.contains("affect up to 6 keys"),
        "{output}"
    );
    cluster.kmsctl(&["--context", LOST, "keys", "disable", &key_id])?;
    let response = unfence("--break-glass").unwrap_err().to_string();
    assert!(response.contains("one operator is enough"), "{response}");

    until("two checks of the backup schedule", SETTLED, || async {
        anyhow::ensure!(gauge(&cluster, &node, "kms_uptime_seconds")? > 6.0, "not yet");
        Ok(())
    })
    .await?;
    assert!(!folder.exists());
    let output = unfence("--yes")?;
    assert!(!output.contains("no paired region"), "{output}");
    until("a backup", SETTLED, || async { Ok(folder.read_dir().map(drop)?) }).await?;
    assert_eq!(describe(&mut kms, &key_id).await?.key_state, "Disabled");
    cluster.passed();
    Ok(())
}
