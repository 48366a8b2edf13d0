//! Terraform creates, refreshes, changes, imports and destroys its AWS provider's KMS resources and the IAM
//! resources that control access to keys. It also reads the matching data sources.

use anyhow::Context;
use kms_harness::calls::iam;
use kms_harness::cluster::ACCOUNT;
use kms_harness::summary::figure;
use kms_harness::terraform::{GUARANTEE, Terraform, provider_mirror};
use kms_harness::test_cluster::TestCluster;
use std::time::Instant;

const HERE: &str = "us-east-1";
const THERE: &str = "eu-west-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn every_kms_resource_is_created_changed_imported_and_destroyed() -> anyhow::Result<()> {
    let Some(providers) = provider_mirror() else {
        return Ok(());
    };
    let cluster = TestCluster::start("terraform", &[HERE, THERE], 1).await?;
    let signer = cluster.create_administrator(ACCOUNT).await?;
    let folder = cluster.folder().join("terraform");
    let endpoint = |region| cluster.http_endpoint(region).context("a region has an endpoint");
    let variables = vec![
        ("TF_VAR_one", endpoint(HERE)?),
        ("TF_VAR_two", endpoint(THERE)?),
        ("AWS_ACCESS_KEY_ID", signer.access_key_id.clone()),
        ("AWS_SECRET_ACCESS_KEY", signer.secret_access_key.clone()),
    ];
    let since = Instant::now();
    let terraform = Terraform::init(&folder, &providers, &["main.tf", "iam.tf"], variables)?;
    let applied = terraform.succeed(&["apply", "-auto-approve"])?;
    anyhow::ensure!(applied.contains("22 added"), "{applied}");
    terraform.assert_empty_plan()?;
    anyhow::ensure!(terraform.succeed(&["output", "-json", "opened"])?.trim() == "true");
    let changed = terraform.succeed(&["apply", "-auto-approve", "-var", "description=other data"])?;
    anyhow::ensure!(changed.contains("0 added, 1 changed, 0 destroyed"), "{changed}");
    // A managed policy keeps five versions, so the provider has to delete one before it adds the sixth.
    let policy = format!("PolicyArn=arn:aws:iam::{ACCOUNT}:policy/tf-crypto");
    let document = r#"PolicyDocument={"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#;
    for _ in 2..=5 {
        iam(&cluster, HERE, &["CreatePolicyVersion", &policy, document])?;
    }
    let (only, actions) = ("-target=aws_iam_policy.crypto", r#"actions=["kms:Encrypt"]"#);
    terraform.succeed(&["apply", "-auto-approve", "-refresh=false", only, "-var", actions])?;
    assert_eq!(
        iam(&cluster, HERE, &["GetPolicy", &policy])?["Policy"]["DefaultVersionId"],
        "v6"
    );
    let shown = terraform.succeed(&["state", "show", "aws_kms_key.app"])?;
    let id = shown.lines().find_map(|line| line.trim().strip_prefix("key_id"));
    let id = id
        .and_then(|rest| rest.split('"').nth(1))
        .context("the key has an id")?;
    terraform.succeed(&["state", "rm", "aws_kms_key.app"])?;
    terraform.succeed(&["import", "aws_kms_key.app", id])?;
    terraform.succeed(&["state", "rm", "aws_iam_user.app"])?;
    terraform.succeed(&["import", "aws_iam_user.app", "tf-app"])?;
    let destroyed = terraform.succeed(&["destroy", "-auto-approve"])?;
    anyhow::ensure!(destroyed.contains("22 destroyed"), "{destroyed}");
    figure(
        GUARANTEE,
        &format!("22 resources, 6 data sources, in {} s", since.elapsed().as_secs()),
    );
    cluster.passed();
    Ok(())
}
