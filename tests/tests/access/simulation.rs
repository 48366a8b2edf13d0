//! `kmsctl policy simulate` predicts the decision for a real call, and gives the same reason as the audit
//! trail, unless it can name an unmet condition.

use aws_sdk_kms::primitives::Blob;
use kms_harness::aws_sdk::client;
use kms_harness::calls::{any_kms, create_key, iam, new_user};
use kms_harness::cluster::ACCOUNT;
use kms_harness::test_cluster::TestCluster;
use kms_proto::kms::v1::{CreateGrantRequest, GrantConstraints};
use serde_json::{Value, json};

const REGION: &str = "us-east-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simulation_matches_the_real_call_and_its_audit_record() -> anyhow::Result<()> {
    let cluster = TestCluster::start("simulating", &[REGION], 1).await?;
    cluster.create_administrator(ACCOUNT).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;
    let app = client(&cluster, REGION, &new_user(&cluster, REGION, "app")?)?;
    let arn = format!("arn:aws:iam::{ACCOUNT}:user/app");
    let simulate = |rest: &[&str]| {
        let command = [
            &["--output", "json", "policy", "simulate", &key, "--as", &arn],
            rest,
        ]
        .concat();
        anyhow::Ok(serde_json::from_str::<Value>(&cluster.kmsctl(&command)?)?["EvaluationResults"][0].take())
    };
    let explain = async |tenant: &str, decision: &str, why: &str, recorded: &str| {
        let simulated = simulate(&["Encrypt", "-e", &format!("Tenant={tenant}")])?;
        assert_eq!(
            [&simulated["EvalDecision"], &simulated["DecidedBy"]],
            [decision, why]
        );
        let call = app.encrypt().key_id(&key).plaintext(Blob::new("x"));
        let response = call.encryption_context("Tenant", tenant).send().await;
        assert_eq!(response.is_ok(), decision == "allowed", "{response:?}");
        let record = cluster.kmsctl(&["audit", "search", "--user", "app", "--limit", "1"])?;
        assert!(record.contains(recorded), "{record}");
        anyhow::Ok(())
    };
    let agree = async |tenant: &str, decision: &str, why: &str| explain(tenant, decision, why, why).await;
    let policy = |effect: &str, condition: Value| {
        let statement =
            json!({"Effect": effect, "Action": "kms:Encrypt", "Resource": "*", "Condition": condition});
        format!(
            "PolicyDocument={}",
            json!({"Version": "2012-10-17", "Statement": statement})
        )
    };

    let no_policy = "refused: no identity-based policy allows it";
    agree("one", "implicitDeny", no_policy).await?;

    let grant = kms
        .create_grant(CreateGrantRequest {
            key_id: key.clone(),
            grantee_principal: arn.clone(),
            operations: vec!["Encrypt".into()],
            constraints: Some(GrantConstraints {
                encryption_context_equals: [("Tenant".into(), "one".into())].into(),
                ..Default::default()
            }),
            ..Default::default()
        })
        .await?;
    agree("one", "allowed", "allowed by a grant").await?;
    let unmet = format!(
        r#"refused: grant {} allows it only if the encryption context is {{"Tenant": "one"}}"#,
        grant.into_inner().grant_id
    );
    explain("two", "implicitDeny", &unmet, no_policy).await?;

    let facts = json!({"kms:KeyOrigin": "AWS_KMS", "aws:username": "app", "kms:EncryptionAlgorithm": "SYMMETRIC_DEFAULT"});
    let own = policy("Allow", json!({ "StringEquals": facts }));
    iam(
        &cluster,
        REGION,
        &["PutUserPolicy", "UserName=app", "PolicyName=own", &own],
    )?;
    agree(
        "two",
        "allowed",
        "allowed by statement 1 of identity-based policy 1 (own)",
    )
    .await?;

    let not_here = policy(
        "Deny",
        json!({"IpAddress": {"aws:SourceIp": ["127.0.0.0/8", "::1"]}}),
    );
    iam(
        &cluster,
        REGION,
        &["CreatePolicy", "PolicyName=not-here", &not_here],
    )?;
    iam(&cluster, REGION, &["CreateGroup", "GroupName=all"])?;
    iam(
        &cluster,
        REGION,
        &["AddUserToGroup", "GroupName=all", "UserName=app"],
    )?;
    let attached = format!("PolicyArn=arn:aws:iam::{ACCOUNT}:policy/not-here");
    iam(
        &cluster,
        REGION,
        &["AttachGroupPolicy", "GroupName=all", &attached],
    )?;
    agree(
        "one",
        "explicitDeny",
        "refused by statement 1 of identity-based policy 2 (not-here)",
    )
    .await?;
    let elsewhere = simulate(&["kms:encrypt", "--given", "aws:SourceIp=192.0.2.7"])?;
    assert_eq!(elsewhere["EvalDecision"], "allowed");

    let mistyped = simulate(&["Encrpyt"]).unwrap_err().to_string();
    assert!(
        mistyped.contains("kms:Encrpyt is not an action on a key"),
        "{mistyped}"
    );

    // A caller who may not read the key policy may not simulate it either.
    let file = cluster.folder().join("policy.json").display().to_string();
    let hidden = json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:PutKeyPolicy", "Resource": "*"});
    std::fs::write(&file, json!({ "Statement": hidden }).to_string())?;
    cluster.kmsctl(&["policy", "put", &key, &file])?;
    let refused = simulate(&["Encrypt"]).unwrap_err().to_string();
    assert!(refused.contains("kms:GetKeyPolicy"), "{refused}");
    cluster.passed();
    Ok(())
}
