//! Calls IAM over gRPC, as the administrator of the default account.

use crate::cluster::Cluster;
use crate::names::NodeName;
use anyhow::Context;
use kms_proto::kms::v1::IamRequest;
use kms_proto::kms::v1::iam_client::IamClient;
use serde_json::{Value, json};
use tonic::transport::Channel;

/// A connection to one node. Clones share it.
#[derive(Debug, Clone)]
pub struct Iam(IamClient<Channel>);

impl Iam {
    pub fn connect(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Self> {
        Ok(Self(IamClient::new(cluster.caller_channel(node)?)))
    }

    /// Returns the response as JSON text.
    pub fn call_for_text(
        &self,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> impl Future<Output = anyhow::Result<String>> + use<> {
        let parameters = parameters
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let request = IamRequest {
            action: action.to_owned(),
            parameters: parameters.collect(),
        };
        let mut client = self.0.clone();
        async move { Ok(client.call(request).await?.into_inner().json) }
    }

    pub fn call(
        &self,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> impl Future<Output = anyhow::Result<Value>> + use<> {
        let response = self.call_for_text(action, parameters);
        async move { Ok(serde_json::from_str(&response.await?)?) }
    }

    /// Creates a role with an inline policy that has these statements, and returns its unique id.
    pub async fn create_role(&self, name: &str, statements: &Value) -> anyhow::Result<String> {
        let principal = json!({"AWS": crate::cluster::ACCOUNT});
        let trust = policy(&json!({"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}));
        let role = ("RoleName", name);
        let created = self
            .call("CreateRole", &[role, ("AssumeRolePolicyDocument", &trust)])
            .await?;
        self.call(
            "PutRolePolicy",
            &[
                role,
                ("PolicyName", "keys"),
                ("PolicyDocument", &policy(statements)),
            ],
        )
        .await?;
        Ok(created["Role"]["RoleId"]
            .as_str()
            .context("no role id")?
            .to_owned())
    }
}

/// Returns a policy document with one statement or a list of them.
pub fn policy(statements: &Value) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}
