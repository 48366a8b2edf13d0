//! Access keys keep exactly their permissions through an upgrade.

use super::{EAST, WEST};
use aws_sdk_kms::error::ProvideErrorMetadata;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::aws_sdk::client;
use kms_harness::calls::{SETTLED, iam, new_user};
use kms_harness::cluster::ACCOUNT;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;

const ALLOWED: &str = "allowed";
const DENIED: &str = "AccessDeniedException";
const UNRECOGNIZED: &str = "UnrecognizedClientException";

/// Three administrators that the release created.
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
    let response = client(cluster, region, caller)?.create_key().send().await;
    let found = response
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
    pub(super) async fn create(cluster: &TestCluster) -> anyhow::Result<Self> {
        let node = &cluster.nodes_of(EAST)[0];
        let of = |name: &str| cluster.create_access_key(node, format!("arn:aws:iam::{ACCOUNT}:user/{name}"));
        Ok(Self {
            stays: cluster.create_administrator(ACCOUNT).await?,
            demoted: of("demoted").await?,
            leaves: of("leaves").await?,
        })
    }

    async fn all_administer(&self, cluster: &TestCluster) -> anyhow::Result<()> {
        for caller in [&self.stays, &self.demoted, &self.leaves] {
            expect(cluster, EAST, caller, ALLOWED).await?;
            soon(cluster, WEST, caller, ALLOWED).await?;
        }
        Ok(())
    }

    pub(super) async fn before_the_level(&self, cluster: &TestCluster) -> anyhow::Result<()> {
        iam(cluster, EAST, &["CreateUser", "UserName=early"])?;
        self.all_administer(cluster).await
    }

    /// Changes permissions while the other region runs the release. Returns the access key of a user without
    /// permissions.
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
        expect(cluster, EAST, &self.leaves, UNRECOGNIZED).await?;
        soon(cluster, WEST, &self.leaves, UNRECOGNIZED).await?;
        expect(cluster, WEST, &newer, ALLOWED).await.unwrap_err();
        soon(cluster, WEST, &newer, DENIED).await?;
        expect(cluster, WEST, &self.stays, ALLOWED).await?;
        Ok(newer)
    }

    /// Raises the feature level of the other region, now upgraded, and checks the permissions there.
    pub(super) async fn in_both(&self, cluster: &TestCluster, newer: &AwsCredentials) -> anyhow::Result<()> {
        expect(cluster, WEST, newer, DENIED).await?;
        cluster.kmsctl(&["--context", WEST, "region", "raise-feature-level", "--yes"])?;
        until("the other region to receive the users", SETTLED, || async {
            // These two results must hold at every moment, so a failure panics instead of being retried.
            expect(cluster, WEST, &self.stays, ALLOWED).await.unwrap();
            expect(cluster, WEST, newer, ALLOWED).await.unwrap_err();
            expect(cluster, WEST, newer, DENIED).await?;
            expect(cluster, WEST, &self.demoted, DENIED).await
        })
        .await?;
        expect(cluster, WEST, &self.leaves, UNRECOGNIZED).await
    }
}
