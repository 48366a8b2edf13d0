//! Access keys from before there were users, on their way through an upgrade: each may what it might, and nobody more.

use super::{EAST, WEST};
use crate::aws_rust::client;
use crate::support::{SETTLED, iam, new_user};
use aws_sdk_kms::error::ProvideErrorMetadata;
use kms_tests::aws_profiles::AwsCredentials;
use kms_tests::cluster::ACCOUNT;
use kms_tests::test_cluster::TestCluster;
use kms_tests::wait::until;

const ALLOWED: &str = "allowed";
const DENIED: &str = "AccessDeniedException";
const NOBODY: &str = "UnrecognizedClientException";

/// Administrators, as all were.
pub(super) struct Access {
    stays: AwsCredentials,
    demoted: AwsCredentials,
    leaves: AwsCredentials,
}

async fn expect(
    cluster: &TestCluster,
    region: &str,
    caller: &AwsCredentials,
    wanted: &str,
) -> anyhow::Result<()> {
    let answer = client(cluster, region, caller)?.create_key().send().await;
    let found = answer
        .as_ref()
        .map_or_else(|error| error.code(), |_| Some(ALLOWED));
    anyhow::ensure!(found == Some(wanted), "{region}: {found:?}, not {wanted}");
    Ok(())
}

async fn soon(
    cluster: &TestCluster,
    region: &str,
    caller: &AwsCredentials,
    wanted: &str,
) -> anyhow::Result<()> {
    until(wanted, SETTLED, || expect(cluster, region, caller, wanted)).await
}

impl Access {
    pub(super) async fn before_users(cluster: &TestCluster) -> anyhow::Result<Self> {
        let node = &cluster.nodes_of(EAST)[0];
        let of = |name: &str| cluster.make_access_key(node, format!("arn:aws:iam::{ACCOUNT}:user/{name}"));
        Ok(Self {
            stays: cluster.make_administrator(ACCOUNT).await?,
            demoted: of("demoted").await?,
            leaves: of("leaves").await?,
        })
    }

    async fn all_administer(&self, cluster: &TestCluster) -> anyhow::Result<()> {
        for caller in [&self.stays, &self.demoted, &self.leaves] {
            expect(cluster, EAST, caller, ALLOWED).await?;
            expect(cluster, WEST, caller, ALLOWED).await?;
        }
        Ok(())
    }

    pub(super) async fn before_the_level(&self, cluster: &TestCluster) -> anyhow::Result<()> {
        let refused = iam(cluster, EAST, &["CreateUser", "UserName=early"]).unwrap_err();
        assert!(refused.to_string().contains("feature level 7"), "{refused}");
        self.all_administer(cluster).await
    }

    /// Gives the access key of a user without rights, which the old program would take for an administrator's.
    pub(super) async fn beside_an_old_region(&self, cluster: &TestCluster) -> anyhow::Result<AwsCredentials> {
        self.all_administer(cluster).await?;
        let newer = new_user(cluster, EAST, "newer")?;
        expect(cluster, EAST, &newer, DENIED).await?;
        let everything = "PolicyArn=arn:aws:iam::aws:policy/AdministratorAccess";
        iam(
            cluster,
            EAST,
            &["DetachUserPolicy", "UserName=demoted", everything],
        )?;
        expect(cluster, EAST, &self.demoted, DENIED).await?;
        let id = format!("AccessKeyId={}", self.leaves.access_key_id);
        iam(cluster, EAST, &["DeleteAccessKey", "UserName=leaves", &id])?;
        iam(
            cluster,
            EAST,
            &["DetachUserPolicy", "UserName=leaves", everything],
        )?;
        iam(cluster, EAST, &["DeleteUser", "UserName=leaves"])?;
        expect(cluster, EAST, &self.leaves, NOBODY).await?;
        soon(cluster, WEST, &self.leaves, NOBODY).await?;
        expect(cluster, WEST, &newer, NOBODY).await?;
        expect(cluster, WEST, &self.stays, ALLOWED).await?;
        Ok(newer)
    }

    /// The other region has the new program, and takes its level now.
    pub(super) async fn in_both(&self, cluster: &TestCluster, newer: &AwsCredentials) -> anyhow::Result<()> {
        expect(cluster, WEST, newer, NOBODY).await?;
        cluster.kmsctl(&["--context", WEST, "region", "raise-feature-level"])?;
        until("the other region to know the users", SETTLED, || async {
            // Not for a moment is it otherwise.
            expect(cluster, WEST, &self.stays, ALLOWED).await.unwrap();
            expect(cluster, WEST, newer, ALLOWED).await.unwrap_err();
            expect(cluster, WEST, newer, DENIED).await?;
            expect(cluster, WEST, &self.demoted, DENIED).await
        })
        .await?;
        expect(cluster, WEST, &self.leaves, NOBODY).await
    }
}
