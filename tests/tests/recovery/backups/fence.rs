//! The requests that a fenced region rejects, and what it reports to operators.

use super::revocations::may_list;
use super::*;
use kms_harness::attempts::{Attempt, REPRESENTATIVES, Subject, attempt};
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::calls::{iam, new_user};
use kms_harness::crypto_calls::{create, external, key_of, refusal};
use kms_harness::service_model::{ENCRYPT, SYMMETRIC};
use kms_proto::kms::v1::{DeleteImportedKeyMaterialRequest, GenerateRandomRequest};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn fenced_region_rejects_key_use_and_pauses_backups() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("fence", &[LOST], 1).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let mut subjects = Vec::new();
    for (spec, usage) in REPRESENTATIVES {
        let key = create(&mut kms, key_of(spec, usage)).await?;
        subjects.push(Subject::of(&mut kms, key).await?);
    }
    let imported = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let callers = Callers::create(&cluster).await?;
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

    callers.revoke_while_fenced(&cluster)?;
    callers.check_access(&cluster).await?;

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
    callers.check_access(&cluster).await?;
    cluster.passed();
    Ok(())
}

/// Runs an IAM call, with `ALLOW`, `DENY` and `POLICY` expanded.
fn iam_call(cluster: &Cluster, line: &str) -> anyhow::Result<Value> {
    let allow =
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}}"#;
    let deny = r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"kms:Sign","Resource":"*"}}"#;
    let line = line
        .replace("ALLOW", allow)
        .replace("DENY", deny)
        .replace("POLICY", &format!("arn:aws:iam::{ACCOUNT}:policy/limit"));
    iam(cluster, LOST, &line.split_whitespace().collect::<Vec<_>>())
}

/// Users who may list keys in the backup, named after what the fenced region does to them.
struct Callers {
    kept: AwsCredentials,
    deleted: AwsCredentials,
    deactivated: AwsCredentials,
    deleted_by_operator: AwsCredentials,
    without_policy: AwsCredentials,
}

impl Callers {
    async fn create(cluster: &Cluster) -> anyhow::Result<Self> {
        cluster.create_administrator(ACCOUNT).await?;
        let user = |name: &str| {
            let credentials = new_user(cluster, LOST, name)?;
            iam_call(
                cluster,
                &format!("PutUserPolicy UserName={name} PolicyName=list PolicyDocument=ALLOW"),
            )?;
            anyhow::Ok(credentials)
        };
        let callers = Self {
            kept: user("kept")?,
            deleted: user("deleted")?,
            deactivated: user("deactivated")?,
            deleted_by_operator: user("deleted-by-operator")?,
            without_policy: user("without-policy")?,
        };

        for restriction in [
            "CreatePolicy PolicyName=limit PolicyDocument=DENY",
            "CreateGroup GroupName=limited",
            "AttachGroupPolicy GroupName=limited PolicyArn=POLICY",
            "CreateUser UserName=limited PermissionsBoundary=POLICY",
            "AddUserToGroup UserName=limited GroupName=limited",
            "PutUserPolicy UserName=limited PolicyName=limit PolicyDocument=DENY",
            "TagUser UserName=limited Tags.member.1.Key=team Tags.member.1.Value=red",
        ] {
            iam_call(cluster, restriction)?;
        }
        Ok(callers)
    }

    fn revoke_while_fenced(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let deleted = &self.deleted.access_key_id;
        let deactivated = &self.deactivated.access_key_id;
        let update = format!("UpdateAccessKey UserName=deactivated AccessKeyId={deactivated}");
        iam_call(
            cluster,
            &format!("DeleteAccessKey UserName=deleted AccessKeyId={deleted}"),
        )?;
        iam_call(cluster, &format!("{update} Status=Inactive"))?;
        iam_call(
            cluster,
            "DeleteUserPolicy UserName=without-policy PolicyName=list",
        )?;

        let leaked = &self.deleted_by_operator.access_key_id;
        json(cluster, LOST, &["access-keys", "delete", leaked, "--yes"])?;

        for addition in [
            "CreateUser UserName=new",
            "CreateAccessKey UserName=kept",
            &format!("{update} Status=Active"),
            "PutUserPolicy UserName=without-policy PolicyName=list PolicyDocument=ALLOW",
            "DeleteUserPermissionsBoundary UserName=limited",
            "DeleteUserPolicy UserName=limited PolicyName=limit",
            "DetachGroupPolicy GroupName=limited PolicyArn=POLICY",
            "RemoveUserFromGroup UserName=limited GroupName=limited",
            "UntagUser UserName=limited TagKeys.member.1=team",
        ] {
            let outcome = format!("{:?}", iam_call(cluster, addition));
            assert!(outcome.contains("is fenced"), "{addition}: {outcome}");
        }
        Ok(())
    }

    async fn check_access(&self, cluster: &TestCluster) -> anyhow::Result<()> {
        assert!(may_list(cluster, LOST, &self.kept).await?);
        for revoked in [
            &self.deleted,
            &self.deactivated,
            &self.deleted_by_operator,
            &self.without_policy,
        ] {
            assert!(
                !may_list(cluster, LOST, revoked).await?,
                "{}",
                revoked.access_key_id
            );
        }
        Ok(())
    }
}
