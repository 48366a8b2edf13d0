//! Stages what the holder of a leaked access key can do through IAM and STS, and reads the report on it.

use crate::aws_client::{AwsClient, Credentials};
use crate::cluster::ACCOUNT;
use crate::iam_calls::policy;
use anyhow::Context;
use serde_json::{Value, json};

/// Calls IAM, and returns its XML.
pub async fn iam(
    client: &AwsClient,
    caller: &Credentials,
    action: &str,
    parameters: &[(&str, &str)],
) -> anyhow::Result<String> {
    let encode = |text: &str| {
        text.bytes()
            .map(|byte| format!("%{byte:02X}"))
            .collect::<String>()
    };
    let parameters = parameters
        .iter()
        .map(|(name, value)| format!("&{name}={}", encode(value)));
    let form = format!(
        "Action={action}&Version=2010-05-08{}",
        String::from_iter(parameters)
    );
    let headers = [("content-type", "application/x-www-form-urlencoded")];
    let xml = client.raw(caller, "iam", &headers, &form).await?;
    anyhow::ensure!(!xml.contains("<Error>"), "{action}: {xml}");
    Ok(xml)
}

pub async fn create_access_key(
    client: &AwsClient,
    caller: &Credentials,
    user: &str,
) -> anyhow::Result<Credentials> {
    let xml = iam(client, caller, "CreateAccessKey", &[("UserName", user)]).await?;
    let element = |name: &str| Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let (id, secret) = element("AccessKeyId")
        .zip(element("SecretAccessKey"))
        .context("no access key")?;
    Ok(Credentials::from_keys(id, secret, None))
}

/// Creates the role `deploy`, which may do everything, and which the users of [`ACCOUNT`] may assume.
pub async fn create_role(client: &AwsClient, administrator: &Credentials) -> anyhow::Result<()> {
    let trust =
        policy(&json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"}));
    let everything = policy(&json!({"Effect": "Allow", "Action": "*", "Resource": "*"}));
    let role = ("RoleName", "deploy");
    iam(
        client,
        administrator,
        "CreateRole",
        &[role, ("AssumeRolePolicyDocument", &trust)],
    )
    .await?;
    let document = [role, ("PolicyName", "all"), ("PolicyDocument", &everything)];
    iam(client, administrator, "PutRolePolicy", &document)
        .await
        .map(drop)
}

/// Creates a user who may do only `action`, and returns its access key.
pub async fn create_user(
    client: &AwsClient,
    administrator: &Credentials,
    name: &str,
    action: &str,
) -> anyhow::Result<Credentials> {
    let allowed = policy(&json!({"Effect": "Allow", "Action": action, "Resource": "*"}));
    let user = ("UserName", name);
    iam(client, administrator, "CreateUser", &[user]).await?;
    iam(
        client,
        administrator,
        "PutUserPolicy",
        &[user, ("PolicyName", "own"), ("PolicyDocument", &allowed)],
    )
    .await?;
    create_access_key(client, administrator, name).await
}

/// Starts a session of the role `deploy` in `account`, under the name `alice`.
pub async fn assume_role(
    client: &AwsClient,
    caller: &Credentials,
    account: &str,
) -> anyhow::Result<Credentials> {
    let role = format!("arn:aws:iam::{account}:role/deploy");
    client
        .sts(
            Some(caller),
            "AssumeRole",
            &[("RoleArn", &role), ("RoleSessionName", "alice")],
        )
        .await
}

/// Returns the row of a leak's report that has this id.
pub fn row_of<'r>(report: &'r Value, id: &str) -> anyhow::Result<&'r Value> {
    let mut rows = report["Descendants"].as_array().into_iter().flatten();
    rows.find(|row| row["Id"] == id)
        .with_context(|| format!("no {id} in {report}"))
}
