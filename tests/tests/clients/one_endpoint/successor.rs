//! Terraform keeps managing a region whose site is lost, and a grantee loses no call.

use super::caller::{ADMIN, Caller, encrypt, on_key};
use super::site::{ENDPOINT_PORT, Layout, Site};
use super::{Fault, isolated_with_tools};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::terraform::{Terraform, provider_mirror};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn terraform_manages_a_lost_region_at_its_successor() -> anyhow::Result<()> {
    isolated_with_tools(async || Box::pin(run()).await).await
}

async fn run() -> anyhow::Result<()> {
    let Some(providers) = provider_mirror() else {
        return Ok(());
    };
    let mut site = Site::generate_for(Layout::TWO_SITES).await?;
    site.add_protection().await?;
    site.apply().await?;
    site.start_haproxy("prod")?;
    site.heal().await?;

    let mut caller = Caller::start(&site)?;
    let deployer = caller.create_user("deployer").await?;
    let name = json!({"UserName": "grantee"});
    caller.succeeds(&json!([ADMIN, "iam.create_user", name])).await?;
    let grantee = caller
        .succeeds(&json!([ADMIN, "iam.create_access_key", name]))
        .await?["AccessKey"]
        .take();

    let ca = site.folder().join("prod/operators/alice/client-ca.pem");
    let module = site.folder().join("terraform");
    let variables = vec![
        ("AWS_ENDPOINT_URL", format!("https://localhost:{ENDPOINT_PORT}")),
        ("AWS_CA_BUNDLE", ca.display().to_string()),
        ("AWS_ACCESS_KEY_ID", text(&deployer["AccessKeyId"])?),
        ("AWS_SECRET_ACCESS_KEY", text(&deployer["SecretAccessKey"])?),
    ];
    let terraform = Terraform::init(&module, &providers, &["successor.tf"], variables)?;
    let apply = |names: [&str; 2]| {
        fs::write(module.join("terraform.tfvars"), format!("names = {names:?}"))?;
        terraform.succeed(&["apply", "-auto-approve"])
    };

    apply(["kept", "dropped"])?;
    let described = caller.succeeds(&on_key("describe_key", "alias/dropped")).await?;
    let dropped = text(&described["KeyMetadata"]["Arn"])?;
    let mut ciphertexts = vec![call(&ca, &grantee, "Encrypt", plaintext("alias/kept")).await?];
    site.reports("applications continue at eu-west-1").await?;

    caller
        .run("repeat", &[&encrypt(grantee.clone(), "alias/kept")])
        .await?;
    Fault::KilledRegion.inject(&site).await?;
    site.retry("kmsctl -c eu-west-1 disaster promote --lost us-east-1 --reason test --yes")
        .await?;
    terraform.assert_empty_plan()?;

    let applied = apply(["kept", "added"])?;
    assert!(applied.contains("6 added, 0 changed, 3 destroyed"), "{applied}");
    terraform.assert_empty_plan()?;
    for alias in ["alias/kept", "alias/added", "alias/imported-added"] {
        ciphertexts.push(call(&ca, &grantee, "Encrypt", plaintext(alias)).await?);
    }

    site.heal().await?;
    site.retry("kmsctl -c eu-west-1 disaster give-back us-east-1 --yes")
        .await?;
    terraform.assert_empty_plan()?;
    let calls = caller.stop().await?;
    assert!(calls.codes.keys().eq(["Success"]), "{calls:?}");

    for encrypted in ciphertexts {
        let request = json!({"CiphertextBlob": encrypted["CiphertextBlob"]});
        let decrypted = call(&ca, &grantee, "Decrypt", request).await?;
        assert!(text(&decrypted["KeyId"])?.starts_with("arn:aws:kms:us-east-1:"));
        assert_eq!(decrypted["Plaintext"], "eA==");
    }
    let described = caller.succeeds(&on_key("describe_key", &dropped)).await?;
    assert_eq!(described["KeyMetadata"]["KeyState"], "PendingDeletion");
    site.passed();
    Ok(())
}

fn text(value: &Value) -> anyhow::Result<String> {
    value.as_str().map(str::to_owned).context("not a text")
}

fn plaintext(key: &str) -> Value {
    json!({"KeyId": key, "Plaintext": "eA=="})
}

/// Makes one call through the balancer. Unlike [`Caller`], this keeps binary values intact.
async fn call(ca: &Path, access_key: &Value, operation: &str, request: Value) -> anyhow::Result<Value> {
    let id = text(&access_key["AccessKeyId"])?;
    let credentials = Credentials::new(id, text(&access_key["SecretAccessKey"])?, None, None, "test");
    let client = AwsClient::at_port(ENDPOINT_PORT, "us-east-1").with_tls(ca)?;

    let response = client.kms(&credentials, operation, &request).await?;
    ensure!(response["__type"].is_null(), "{operation}: {response}");
    Ok(response)
}
