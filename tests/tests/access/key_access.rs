//! `kmsctl policy access` lists exactly those who can use a key, and says why.

mod random_accounts;
mod real_calls;

use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, any_kms, create_key, iam, kmsctl_json, new_user, replicate};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::failover::pair_as_stand_ins;
use kms_harness::iam_calls::{Iam, policy};
use kms_harness::load::each_of;
use kms_harness::operators::Person;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::{CreateGrantRequest, GrantConstraints};
use real_calls::Comparison;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";

/// Runs the report, and returns its rows if no site is missing.
fn access(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<Vec<Value>> {
    let report = kmsctl_json(cluster, US, &[&["policy", "access"], arguments].concat())?;
    ensure!(report["Gaps"] == json!([]), "{}", report["Gaps"]);
    Ok(report["Access"].as_array().context("no rows")?.clone())
}

fn user_arn(name: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:user/{name}")
}

fn policy_file(cluster: &Cluster, statements: &Value) -> anyhow::Result<String> {
    let file = cluster.folder().join("policy.json");
    std::fs::write(&file, policy(statements))?;
    Ok(file.display().to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_agrees_with_real_calls_and_gives_its_reasons() -> anyhow::Result<()> {
    let cluster = TestCluster::start("key-access", &[US], 1).await?;
    let mut comparison = Comparison::start(&cluster).await?;
    Box::pin(comparison.run(1)).await?;
    comparison.ensure_every_outcome_occurred()?;

    let key = Box::pin(rows_name_statements_grants_and_conditions(&cluster)).await?;
    only_auditors_and_operators_may_ask(&cluster, &key)?;
    file_is_checked_as_the_policy_of_a_key(&cluster, &key).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn report_agrees_with_real_calls_in_many_random_accounts() -> anyhow::Result<()> {
    let cluster = TestCluster::start("key-access-random", &[US], 1).await?;
    let mut comparison = Comparison::start(&cluster).await?;
    for seed in 2..=16 {
        Box::pin(comparison.run(seed))
            .await
            .with_context(|| format!("seed {seed}"))?;
    }
    comparison.ensure_every_outcome_occurred()?;
    cluster.passed();
    Ok(())
}

/// Returns the id of a key that the user `app` may use in three ways.
async fn rows_name_statements_grants_and_conditions(cluster: &Cluster) -> anyhow::Result<String> {
    let mut kms = any_kms(cluster, US)?;
    let key = create_key(&mut kms, false).await?;
    cluster.kmsctl(&["aliases", "create", "alias/orders", &key])?;
    new_user(cluster, US, "app")?;
    let app = user_arn("app");

    let when = |team: &str| {
        let condition = json!({"StringEquals": {"kms:EncryptionContext:team": team, "aws:username": "app"}});
        json!({"Effect": "Allow", "Action": "kms:Decrypt", "Resource": "*", "Condition": condition})
    };
    let document = format!("PolicyDocument={}", policy(&json!([when("a"), when("b")])));
    iam(cluster, US, &["CreateGroup", "GroupName=staff"])?;
    iam(
        cluster,
        US,
        &["AddUserToGroup", "GroupName=staff", "UserName=app"],
    )?;
    iam(
        cluster,
        US,
        &["PutGroupPolicy", "GroupName=staff", "PolicyName=read", &document],
    )?;

    let statements = json!([
        {"Sid": "Account", "Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {
            "Effect": "Deny", "Principal": "*", "Action": "kms:Decrypt", "Resource": "*",
            "Condition": {"IpAddress": {"aws:SourceIp": ["192.0.2.0/24"]}},
        },
    ]);
    cluster.kmsctl(&["policy", "put", &key, &policy_file(cluster, &statements)?])?;
    let request = CreateGrantRequest {
        key_id: key.clone(),
        grantee_principal: app.clone(),
        operations: vec!["Encrypt".into()],
        constraints: Some(GrantConstraints {
            encryption_context_subset: [("team".into(), "c".into())].into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let grant = kms.create_grant(request).await?.into_inner().grant_id;

    let by_statement = |number: u32, team: &str| {
        let statement = format!("statement {number} of policy read of group staff");
        let conditions = [
            format!(r#"if kms:EncryptionContext:team StringEquals "{team}" ({statement})"#),
            r#"unless aws:SourceIp IpAddress ["192.0.2.0/24"] (statement 2 of the key policy)"#.to_owned(),
        ];
        json!([
            ["kms:Decrypt"],
            [r#"statement 1 "Account" of the key policy"#, statement],
            conditions
        ])
    };
    let by_grant = json!([
        ["kms:Encrypt"],
        [format!("grant {grant}")],
        [r#"if the encryption context includes {"team": "c"}"#]
    ]);
    let rows = access(cluster, &["alias/orders", "--as", &app])?;
    let reasons = rows
        .iter()
        .map(|row| json!([row["Actions"], row["AllowedBy"], row["Conditions"]]));
    assert_eq!(
        Vec::from_iter(reasons),
        [by_statement(1, "a"), by_statement(2, "b"), by_grant]
    );

    // Both kinds of simulation name the condition that a call misses.
    let unmet = r#"allows it only if kms:EncryptionContext:team StringEquals "a""#;
    let simulated = cluster.kmsctl(&[
        "policy", "simulate", &key, "Decrypt", "--as", &app, "-e", "team=z",
    ])?;
    assert!(
        simulated.contains(&format!(
            "refused: statement 1 of policy read of group staff {unmet}"
        )),
        "{simulated}"
    );
    let source = format!("PolicySourceArn={app}");
    let simulated = iam(
        cluster,
        US,
        &[
            "SimulatePrincipalPolicy",
            &source,
            "ActionNames.member.1=kms:Decrypt",
        ],
    )?;
    let reason = simulated["EvaluationResults"][0]["DecidedBy"]
        .as_str()
        .context("no reason")?;
    assert!(
        reason.starts_with("refused: statement 1 of policy read allows it only if"),
        "{reason}"
    );
    Ok(key)
}

fn only_auditors_and_operators_may_ask(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let auditor = Person::new(cluster, "auditor", "audrey")?;
    let csv = auditor.run(&format!("policy access {key} --action Encrypt --csv"))?;
    let row = format!(r#""{}","user","encrypt","kms:Encrypt","grant "#, user_arn("app"));
    assert!(csv.contains(&row) && !csv.contains("kms:Decrypt"), "{csv}");

    auditor.fail("policy access alias/absent", 3, "no such key")?;
    auditor.fail(
        &format!("policy access --as {}", user_arn("absent")),
        3,
        "no such user",
    )?;
    auditor.fail(
        &format!("policy access {key} --action Encrpyt"),
        7,
        "not an action on a key",
    )?;
    auditor.fail(&format!("keys disable {key}"), 2, "no caller certificate")?;
    Person::new(cluster, "viewer", "vera")?.fail(&format!("policy access {key}"), 4, "auditor")?;

    // The certificate of an account's administrator does not open the admin listener.
    let config = std::fs::read_to_string(cluster.kmsctl_config())?;
    std::fs::write(
        &auditor.config,
        config.replace("callers/operator", "callers/administrator"),
    )?;
    let refused = auditor.kmsctl(&format!("policy access {key}"))?;
    assert!(
        !refused.status.success() && refused.stdout.is_empty(),
        "{refused:?}"
    );
    Ok(())
}

async fn file_is_checked_as_the_policy_of_a_key(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let other = create_key(&mut any_kms(cluster, US)?, false).await?;
    let arn = format!("arn:aws:kms:{US}:{ACCOUNT}:key/{other}");
    let statement = json!({"Effect": "Deny", "Principal": "*", "Action": "kms:Decrypt", "Resource": arn});
    let file = policy_file(cluster, &statement)?;
    cluster.kmsctl(&["policy", "check", &file, "--key", &other])?;

    let checked = std::process::Command::new(&cluster.binaries().kmsctl)
        .env("KMSCTL_CONFIG", cluster.kmsctl_config())
        .args(["policy", "check", &file, "--key", key])
        .output()?;
    let findings = String::from_utf8(checked.stdout)?;
    assert!(
        findings.contains("a key policy applies only to its own key"),
        "{findings}"
    );
    assert_eq!(checked.status.code(), Some(7));
    Ok(())
}

/// The two sites end their pages at different rows, among both the users and one user's grants.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn pages_of_two_sites_merge_and_include_replicas() -> anyhow::Result<()> {
    const USERS: u64 = 200;
    const GRANTS: u64 = 600;
    let cluster = TestCluster::make("key-access-pages", &[US, EU], 1, |_| ()).await?;
    pair_as_stand_ins(&cluster)?;
    cluster.bring_up().await?;
    cluster.kmsctl(&["council", "form"])?;
    cluster.create_administrator(ACCOUNT).await?;
    until("protection", SETTLED, || async {
        cluster.kmsctl(&["accounts", "protect", ACCOUNT])
    })
    .await?;

    let mut kms = any_kms(&cluster, US)?;
    let identities = Iam::connect(&cluster, &cluster.leader(US).await?)?;
    let key = create_key(&mut kms, false).await?;
    let document = policy(&json!({"Effect": "Allow", "Action": "kms:*", "Resource": "*"}));
    each_of(USERS, |number| {
        let (name, identities, document) = (format!("user-{number}"), identities.clone(), document.clone());
        async move {
            identities.call("CreateUser", &[("UserName", &name)]).await?;
            let parameters = [
                ("UserName", &*name),
                ("PolicyName", "all"),
                ("PolicyDocument", &document),
            ];
            identities.call("PutUserPolicy", &parameters).await
        }
    })
    .await?;
    each_of(GRANTS, |_| {
        let mut kms = kms.clone();
        let request = CreateGrantRequest {
            key_id: key.clone(),
            grantee_principal: user_arn("user-1"),
            operations: vec!["Decrypt".into()],
            ..Default::default()
        };
        async move { Ok(kms.create_grant(request).await?) }
    })
    .await?;

    until("both sites to list every row", SETTLED, || async {
        let mut rows = access(&cluster, &[&key])?;
        rows.retain(|row| row["Principal"].to_string().contains("user/user-"));
        let distinct: BTreeSet<String> = rows
            .iter()
            .map(|row| format!("{} {}", row["Principal"], row["GrantId"]))
            .collect();
        ensure!(
            [rows.len(), distinct.len()] == [(USERS + GRANTS) as usize; 2],
            "{} rows",
            rows.len()
        );
        ensure!(rows.iter().all(|row| row["Sites"] == json!([EU, US])));
        Ok(())
    })
    .await?;

    // A replica decrypts the same ciphertexts, so its grantees are listed even when the primary's alias is asked for.
    let shared = create_key(&mut kms, true).await?;
    replicate(&cluster, US, EU, &shared).await?;
    cluster.kmsctl(&["aliases", "create", "alias/shared", &shared])?;
    let request = CreateGrantRequest {
        key_id: shared.clone(),
        grantee_principal: user_arn("user-2"),
        operations: vec!["Decrypt".into()],
        ..Default::default()
    };
    any_kms(&cluster, EU)?.create_grant(request).await?;

    let rows = access(&cluster, &["alias/shared", "--action", "Decrypt"])?;
    let granted = rows.iter().filter(|row| !row["GrantId"].is_null());
    assert_eq!(
        Vec::from_iter(granted.map(|row| json!([row["KeyArn"], row["Principal"], row["Sites"]]))),
        [json!([
            format!("arn:aws:kms:{EU}:{ACCOUNT}:key/{shared}"),
            user_arn("user-2"),
            [EU]
        ])]
    );
    cluster.passed();
    Ok(())
}
