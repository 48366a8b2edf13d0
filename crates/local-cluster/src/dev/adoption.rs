//! Creates keys with a chosen id and material, through the operators' API of a node in development mode.

use crate::client::rejection;
use crate::cluster::Cluster;
use crate::forming::READY_WITHIN;
use crate::wait::until;
use kms_proto::admin::v1::{AdoptKeysRequest, KeyToAdopt};

/// The default key spec.
pub(super) const SYMMETRIC: &str = "SYMMETRIC_DEFAULT";

/// Returns the ARN of a key in the development server's account.
pub(super) fn key_arn(cluster: &Cluster, region: &str, key_id: &str) -> String {
    format!("arn:aws:kms:{region}:{}:key/{key_id}", cluster.plan().account)
}

/// Returns the given usage, or else the default, which only symmetric keys have.
pub(super) fn key_usage(spec: &str, given: Option<&str>) -> Option<String> {
    let default = (spec == SYMMETRIC).then_some("ENCRYPT_DECRYPT");
    given.or(default).map(str::to_owned)
}

/// Creates the key, unless it exists. An existing key must have the chosen material, if there is any.
pub(super) async fn adopt(cluster: &Cluster, region: &str, key: KeyToAdopt) -> anyhow::Result<()> {
    let request = AdoptKeysRequest {
        keys: vec![key],
        development: true,
        ..Default::default()
    };
    let admin = cluster.admin(&cluster.leader(region).await?)?;

    // The other regions must respond, and one may just have restarted.
    let response = until("the key's adoption", READY_WITHIN, || async {
        admin
            .clone()
            .adopt_keys(request.clone())
            .await
            .map_err(|status| rejection(&status))
    })
    .await?
    .into_inner();

    if let Some(rejected) = response.rejected.first() {
        anyhow::bail!("{}", rejected.reason);
    }
    anyhow::ensure!(
        response.deleted_key_arns.is_empty(),
        "the key was deleted. Use another key id, or an empty --folder"
    );
    Ok(())
}
