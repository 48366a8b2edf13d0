//! Clients of the AWS SDK for Rust.

use crate::aws_profiles::AwsCredentials;
use crate::test_cluster::TestCluster;
use anyhow::Context;
use aws_credential_types::Credentials;
use aws_sdk_kms::Client;
use aws_sdk_kms::config::retry::RetryConfig;
use aws_sdk_kms::config::{BehaviorVersion, Config, Region};

/// A client that signs for `region` and calls the URL `endpoint`.
pub fn client_at(endpoint: String, region: &str, signer: &AwsCredentials) -> Client {
    let credentials = Credentials::from_keys(
        signer.access_key_id.clone(),
        signer.secret_access_key.clone(),
        None,
    );
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(region.to_owned()))
        .endpoint_url(endpoint)
        .credentials_provider(credentials)
        .retry_config(RetryConfig::disabled())
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .build();
    Client::from_conf(config)
}

/// A client that signs for `region` and calls the endpoint of `at`.
pub fn client_for(
    cluster: &crate::cluster::Cluster,
    region: &str,
    at: &str,
    signer: &AwsCredentials,
) -> anyhow::Result<Client> {
    let endpoint = cluster.http_endpoint(at).context("a region has an endpoint")?;
    Ok(client_at(endpoint, region, signer))
}

pub fn client(cluster: &TestCluster, region: &str, credentials: &AwsCredentials) -> anyhow::Result<Client> {
    let AwsCredentials {
        access_key_id,
        secret_access_key,
    } = credentials;
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(region.to_owned()))
        .endpoint_url(
            cluster
                .http_endpoint(region)
                .context("a region has an endpoint")?,
        )
        .credentials_provider(Credentials::from_keys(access_key_id, secret_access_key, None))
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .build();
    Ok(Client::from_conf(config))
}
