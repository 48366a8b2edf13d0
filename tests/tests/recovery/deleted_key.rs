//! The runbook that recovers a deleted key, in a protected account and under load.

use anyhow::ensure;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{
    SETTLED, any_kms, create_key, describe, encrypt, ensure_deleted, iam, kmsctl_json, replicate,
};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::continuous_backup::{use_region_store, wait_until_covered};
use kms_harness::deleted_keys::{CLOCK_OFFSET_MS, delete_for_good, new_key_arn};
use kms_harness::documented_commands::run;
use kms_harness::failover::{LOST as OWNER, SUCCESSOR as PARTNER, pair_as_stand_ins};
use kms_harness::imports::{import, import_request_for, prepare_import};
use kms_harness::ledger::decrypt;
use kms_harness::seals::{Witness, assert_fails};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::{Value, json};

const RUNBOOK: &str = include_str!("../../../docs/runbooks/deleted-key.md");

fn at_owner(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    let words: Vec<&str> = ["-c", OWNER].into_iter().chain(line.split(' ')).collect();
    cluster.kmsctl(&words)
}

async fn eventually(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    until(line, SETTLED, || async { at_owner(cluster, line) }).await
}

/// Creates a key with a policy, a tag, an alias and a grant.
async fn furnished_key(cluster: &Cluster, name: &str) -> anyhow::Result<String> {
    let key = new_key_arn(cluster, OWNER).await?;
    let root = format!("arn:aws:iam::{ACCOUNT}:root");
    let statement = json!({
        "Sid": name, "Effect": "Allow", "Principal": {"AWS": root}, "Action": "kms:*", "Resource": "*"
    });
    let policy = cluster.folder().join("policy.json");
    std::fs::write(&policy, json!({ "Statement": statement }).to_string())?;

    for line in [
        format!("policy put {key} {}", policy.display()),
        format!("tags add {key} team={name}"),
        format!("aliases create alias/{name} {key}"),
        format!("grants create {key} --to {root} --operation Decrypt --name {name}-reader"),
    ] {
        at_owner(cluster, &line)?;
    }
    Ok(key)
}

/// Returns a ciphertext under the key's current material, and one under a new material.
async fn encrypt_around_rotation(cluster: &Cluster, key: &str) -> anyhow::Result<[Vec<u8>; 2]> {
    let mut kms = any_kms(cluster, OWNER)?;
    let first = encrypt(&mut kms, key, b"kept").await?;
    let material = describe(&mut kms, key).await?.current_key_material_id;

    at_owner(cluster, &format!("rotation rotate-now {key}"))?;
    until("the rotation", SETTLED, || async {
        let current = describe(&mut kms.clone(), key).await?.current_key_material_id;
        ensure!(current != material, "it is pending");
        Ok(())
    })
    .await?;
    Ok([first, encrypt(&mut kms, key, b"kept").await?])
}

fn settings(cluster: &Cluster, key: &str) -> anyhow::Result<Vec<String>> {
    let queries = ["policy get", "tags list", "rotation list"].iter();
    queries
        .map(|query| at_owner(cluster, &format!("{query} {key}")))
        .collect()
}

fn grants(cluster: &Cluster, key: &str) -> anyhow::Result<Value> {
    Ok(kmsctl_json(cluster, OWNER, &["grants", "list", key])?["Grants"].take())
}

/// Describes all aliases, and the state, settings and grants of these keys.
async fn inventory(cluster: &Cluster, keys: [&str; 2]) -> anyhow::Result<Vec<String>> {
    let mut all = vec![at_owner(cluster, "aliases list")?];
    for key in keys {
        all.push(describe(&mut any_kms(cluster, OWNER)?, key).await?.key_state);
        all.extend(settings(cluster, key)?);
        all.push(grants(cluster, key)?.to_string());
    }
    Ok(all)
}

/// A multi-Region key, an imported one, and one whose only administrator is deleted.
struct OtherKinds {
    arns: [String; 3],
    ciphertexts: Vec<Vec<u8>>,
}

impl OtherKinds {
    const MATERIAL: [u8; 32] = [7; 32];

    async fn create(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut kms = any_kms(cluster, OWNER)?;
        let request = prepare_import(kms.clone(), &Self::MATERIAL).await?;
        let mut arns = [
            create_key(&mut kms, true).await?,
            request.key_id.clone(),
            create_key(&mut kms, false).await?,
        ];
        import(&mut kms, request).await?;

        let mut ciphertexts = Vec::new();
        for key in &mut arns {
            *key = describe(&mut kms, key).await?.arn;
            ciphertexts.push(encrypt(&mut kms, key, b"kept").await?);
        }

        let user = iam(cluster, OWNER, &["CreateUser", "UserName=keeper"])?;
        let uses = ["kms:Decrypt", "kms:DescribeKey", "kms:ScheduleKeyDeletion"];
        let policy = json!({"Statement": [
            {"Effect": "Allow", "Principal": {"AWS": user["User"]["Arn"]}, "Action": "kms:*", "Resource": "*"},
            {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": uses, "Resource": "*"},
        ]});
        let file = cluster.folder().join("keeper.json");
        std::fs::write(&file, policy.to_string())?;
        let put = format!(
            "policy put {} {} --bypass-policy-lockout-safety-check",
            arns[2],
            file.display()
        );
        at_owner(cluster, &put)?;
        iam(cluster, OWNER, &["DeleteUser", "UserName=keeper"])?;
        Ok(Self { arns, ciphertexts })
    }

    async fn recover(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let [multi_region, imported, unmanaged] = &self.arns;
        let mut kms = any_kms(cluster, OWNER)?;

        for (key, ciphertext) in self.arns.iter().zip(&self.ciphertexts) {
            let page = RUNBOOK.replace("KEY_ARN", key);
            eventually(cluster, &format!("backup recover-key {key} --dry-run")).await?;
            let printed = run(cluster, &page, "## 2. Recover it").await?;
            assert_eq!(
                printed.contains("ManageRecoveredKey"),
                key == unmanaged,
                "{printed}"
            );

            if key == imported {
                assert_eq!(describe(&mut kms, key).await?.key_state, "PendingImport");
                let other = import_request_for(&mut kms, key, &[8; 32]).await?;
                assert!(import(&mut kms, other).await.is_err());
                let same = import_request_for(&mut kms, key, &Self::MATERIAL).await?;
                import(&mut kms, same).await?;
            }
            assert_eq!(describe(&mut kms, key).await?.key_state, "Disabled");
            run(cluster, &page, "## 3. Review and enable it").await?;
            assert_eq!(decrypt(&mut kms, ciphertext).await?, b"kept");
        }
        assert!(
            encrypt(&mut kms, unmanaged, b"x").await.is_err(),
            "the policy allows no new use"
        );

        let key_id = describe(&mut kms, multi_region).await?.key_id;
        replicate(cluster, OWNER, PARTNER, &key_id).await?;
        assert_eq!(
            decrypt(&mut any_kms(cluster, PARTNER)?, &self.ciphertexts[0]).await?,
            b"kept"
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn deleted_protected_key_is_recovered_under_load() -> anyhow::Result<()> {
    let cluster = TestCluster::make("recover_key", &[OWNER, PARTNER], 1, |_| ()).await?;
    pair_as_stand_ins(&cluster)?;
    use_region_store(&cluster, &cluster.nodes_of(OWNER)[0])?;
    cluster.bring_up().await?;
    let caller = signer(cluster.create_administrator_at_home(ACCOUNT).await?);
    eventually(&cluster, "council form").await?;
    eventually(&cluster, &format!("accounts protect {ACCOUNT}")).await?;
    wait_until_covered(&cluster, OWNER).await?;

    let key = furnished_key(&cluster, "payroll").await?;
    let revoked = furnished_key(&cluster, "revoked").await?;
    let ciphertexts = encrypt_around_rotation(&cluster, &key).await?;
    let original = settings(&cluster, &key)?;
    let other_kinds = Box::pin(OtherKinds::create(&cluster)).await?;
    let doomed = Vec::from_iter(other_kinds.arns.iter().chain([&key]));
    delete_for_good(&cluster, OWNER, &doomed).await?;

    // A restore from before the deletion would undo all of this.
    let later = furnished_key(&cluster, "later").await?;
    let listed = grants(&cluster, &revoked)?;
    let grant = listed[0]["GrantId"].as_str().unwrap();
    at_owner(&cluster, &format!("grants revoke {revoked} {grant}"))?;
    at_owner(&cluster, "aliases delete alias/revoked")?;
    at_owner(&cluster, &format!("keys disable {revoked}"))?;
    let others = inventory(&cluster, [&revoked, &later]).await?;

    let elsewhere = cluster.kmsctl(&["-c", PARTNER, "backup", "recover-key", &key, "--dry-run"]);
    assert_fails(elsewhere, &["only us-east-1 can recover"]);
    // This waits for the partner to acknowledge the deletion.
    eventually(&cluster, &format!("backup recover-key {key} --dry-run")).await?;

    let page = RUNBOOK.replace("KEY_ARN", &key);
    let mut kms = any_kms(&cluster, OWNER)?;
    let recovery = Box::pin(async {
        run(&cluster, &page, "## 1. Find the key").await?;
        ensure_deleted(&mut kms, &key).await?;
        run(&cluster, &page, "## 2. Recover it").await
    });
    let load = Witness::create(&cluster, OWNER).await?;
    let (printed, _) = load.under_load(&cluster, recovery).await?;
    for text in ["Recovered", "alias/payroll", "payroll-reader"] {
        assert!(printed.contains(text), "{printed}");
    }

    let recovered = describe(&mut kms, &key).await?;
    assert_eq!(recovered.key_state, "Disabled");
    assert_eq!(recovered.deletion_date, None);
    assert_eq!(settings(&cluster, &key)?, original);
    assert_eq!(grants(&cluster, &key)?, json!([]));
    assert_eq!(inventory(&cluster, [&revoked, &later]).await?, others);

    run(&cluster, &page, "## 3. Review and enable it").await?;
    let repeated = run(&cluster, &page, "## 2. Recover it").await?;
    assert!(repeated.contains("recovered already"), "{repeated}");

    let stand_in = AwsClient::new(&cluster, PARTNER, CLOCK_OFFSET_MS)?.signing_for(OWNER);
    for ciphertext in &ciphertexts {
        assert_eq!(decrypt(&mut kms, ciphertext).await?, b"kept");

        let request = json!({ "CiphertextBlob": STANDARD.encode(ciphertext) });
        until("the partner to decrypt", SETTLED, || async {
            let response = stand_in.kms(&caller, "Decrypt", &request).await?;
            ensure!(response["Plaintext"] == STANDARD.encode("kept"), "{response}");
            Ok(())
        })
        .await?;
    }

    let client = AwsClient::new(&cluster, OWNER, CLOCK_OFFSET_MS)?;
    for (event, text) in [("RecoverKey", "INC-4211"), ("RecoverDeletedKey", key.as_str())] {
        let lookup = json!({"LookupAttributes": [{"AttributeKey": "EventName", "AttributeValue": event}]});
        let events = client.lookup_events(&caller, &lookup).await?.to_string();
        assert!(events.contains(text), "{events}");
    }

    Box::pin(other_kinds.recover(&cluster)).await?;
    cluster.passed();
    Ok(())
}
