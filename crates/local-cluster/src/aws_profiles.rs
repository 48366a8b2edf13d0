//! Creates two accounts, an administrator's access key in each, and AWS profiles for every region.

use crate::client::within;
use crate::cluster::{ACCOUNT, Cluster, Endpoint};
use crate::files::{write_private, write_public};
use crate::names::NodeName;
use crate::wait::until;
use anyhow::Context;
use kms_proto::admin::v1::{
    CreateAccessKeyRequest, CreateAccountRequest, DescribeReplicationRequest, ListAccessKeysRequest,
};
use std::path::PathBuf;
use std::time::Duration;

/// A second account, for testing cross-account access.
pub const OTHER_ACCOUNT: &str = "444455556666";

/// The time limit for a new access key to reach every region.
const KNOWN_WITHIN: Duration = Duration::from_secs(30);

const CALL_WITHIN: Duration = Duration::from_secs(5);

/// An access key with its secret.
#[derive(Clone)]
pub struct AwsCredentials {
    /// The access key id.
    pub access_key_id: String,
    /// The secret access key.
    pub secret_access_key: String,
}

impl Cluster {
    /// Creates the accounts and their access keys, waits until every region knows them, and writes
    /// `DIR/aws-credentials` and `DIR/aws-config`. If the credentials exist, only `aws-config` is rewritten.
    ///
    /// # Errors
    /// If a region rejects a request, or a file cannot be written.
    pub async fn create_aws_profiles(&self) -> anyhow::Result<()> {
        write_public(&self.aws_config(), self.aws_config_text().as_bytes())?;
        if self.aws_credentials().exists() {
            return Ok(());
        }
        let mut text = String::new();
        for (profile, account) in self.profiles() {
            let credentials = self.create_administrator(account).await?;
            for region in self.regions() {
                text += &format!(
                    "[{profile}-{region}]\naws_access_key_id = {}\naws_secret_access_key = {}\n\n",
                    credentials.access_key_id, credentials.secret_access_key
                );
            }
        }
        // Written last, so that the file's existence implies that the accounts exist.
        write_private(&self.aws_credentials(), text.as_bytes())
    }

    /// `DIR/aws-credentials`.
    pub fn aws_credentials(&self) -> PathBuf {
        self.folder().join("aws-credentials")
    }

    /// `DIR/aws-config`.
    pub fn aws_config(&self) -> PathBuf {
        self.folder().join("aws-config")
    }

    /// Returns the URL for AWS clients of a region's first node.
    pub fn http_endpoint(&self, region: &str) -> Option<String> {
        let first = self.nodes_of(region).into_iter().next()?;
        Some(self.address(&first, Endpoint::Http))
    }

    /// Each account's profile prefix. The profiles are named `concord-<region>` and `concord-2-<region>`.
    fn profiles(&self) -> [(&str, &str); 2] {
        let first = self.plan().account.as_str();
        [
            ("concord", first),
            (
                "concord-2",
                if first == OTHER_ACCOUNT {
                    ACCOUNT
                } else {
                    OTHER_ACCOUNT
                },
            ),
        ]
    }

    fn aws_config_text(&self) -> String {
        let mut text = String::new();
        for (profile, _) in self.profiles() {
            for region in self.regions() {
                let endpoint = self.http_endpoint(region).unwrap_or_default();
                text += &format!(
                    "[profile {profile}-{region}]\nregion = {region}\nendpoint_url = {endpoint}\n\n"
                );
            }
        }
        text
    }

    /// Creates an account and an administrator's access key in the first region, and waits until every region
    /// knows them.
    ///
    /// # Errors
    /// If the first region rejects a request, or replication times out.
    pub async fn create_administrator(&self, account: &str) -> anyhow::Result<AwsCredentials> {
        let credentials = self.create_administrator_at_home(account).await?;
        self.wait_for_access_key(account, &credentials.access_key_id)
            .await?;
        Ok(credentials)
    }

    /// Waits until every region knows an access key and its user.
    pub(crate) async fn wait_for_access_key(&self, account: &str, id: &str) -> anyhow::Result<()> {
        for region in self.regions() {
            let node = self.nodes_of(region).into_iter().next();
            let node = node.context("the region has no node")?;
            let what = format!("{region} to know the access key of account {account}");
            until(&what, KNOWN_WITHIN, || self.knows_access_key(&node, account, id)).await?;
        }
        // The key's user is replicated separately, and reaches a newly paired region about a second later.
        until(
            "the access key's user to reach every region",
            KNOWN_WITHIN,
            || self.check_outbox_is_empty(),
        )
        .await
    }

    /// Like [`Cluster::create_administrator`], but does not wait for the other regions, which may be down.
    ///
    /// # Errors
    /// If the first region rejects a request.
    pub async fn create_administrator_at_home(&self, account: &str) -> anyhow::Result<AwsCredentials> {
        let home = self.regions().first().context("the cluster has no region")?;
        let nodes = self.nodes_of(home);
        let first = nodes.first().context("the region has no node")?;
        let mut admin = self.admin(first)?;
        let created = admin
            .create_account(CreateAccountRequest {
                unprotected: false,
                account_id: account.to_owned(),
                name: format!("local-{account}"),
            })
            .await;
        match created {
            // An earlier call has created the account.
            Err(status) if status.code() == tonic::Code::AlreadyExists => {}
            created => drop(created.with_context(|| format!("account {account}"))?),
        }
        let principal = format!("arn:aws:iam::{account}:user/administrator");
        self.create_access_key(first, principal).await
    }

    /// Creates an access key for the ARN `principal`. `node` must be in the account's home region.
    ///
    /// # Errors
    /// If the node rejects the request. After a timeout the key may exist.
    pub async fn create_access_key(
        &self,
        node: &NodeName,
        principal: String,
    ) -> anyhow::Result<AwsCredentials> {
        let message = CreateAccessKeyRequest {
            principal,
            ..Default::default()
        };
        let request = within(message, CALL_WITHIN);
        let created = self.admin(node)?.create_access_key(request).await?.into_inner();
        let access_key = created
            .access_key
            .context("CreateAccessKey returned no access key")?;
        Ok(AwsCredentials {
            access_key_id: access_key.access_key_id,
            secret_access_key: created.secret_access_key,
        })
    }

    /// Fails while the first region has records left to replicate.
    async fn check_outbox_is_empty(&self) -> anyhow::Result<()> {
        let home = self.regions().first().context("the cluster has no region")?;
        let first = self.nodes_of(home).into_iter().next();
        let mut admin = self.admin(&first.context("the region has no node")?)?;
        let request = within(DescribeReplicationRequest::default(), CALL_WITHIN);
        let known = admin.describe_replication(request).await?.into_inner();
        let pending: u64 = known.peers.iter().map(|peer| peer.outbox_depth).sum();
        anyhow::ensure!(pending == 0, "{home} has unreplicated records: {pending}");
        Ok(())
    }

    async fn knows_access_key(&self, node: &NodeName, account: &str, id: &str) -> anyhow::Result<()> {
        let request = ListAccessKeysRequest {
            account_id: Some(account.to_owned()),
            ..Default::default()
        };
        let known = self.admin(node)?.list_access_keys(request).await?.into_inner();
        let is_known = known.access_keys.iter().any(|key| key.access_key_id == id);
        anyhow::ensure!(
            is_known,
            "{node} lists {} access keys without it",
            known.access_keys.len()
        );
        Ok(())
    }
}
