//! `kmsd dev --seed`: creates the keys and aliases that a file lists.
//!
//! A key is identified by its id or, if that is random, by its first alias. A key that exists is reused and
//! only its missing aliases and replicas are added.

use super::adoption::{self, SYMMETRIC};
use crate::client::{Kms, rejection};
use crate::cluster::Cluster;
use crate::files::read_toml;
use crate::forming::READY_WITHIN;
use crate::wait::until;
use anyhow::Context;
use kms_proto::admin::v1::KeyToAdopt;
use kms_proto::kms::v1::{
    CreateAliasRequest, CreateKeyRequest, DescribeKeyRequest, KeyMetadata, ReplicateKeyRequest, Tag,
};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// A seed file that describes every field. The help prints it.
pub const SEED_EXAMPLE: &str = r#"[[keys]]
aliases = ["alias/app"]          # Required without key_id. The first then identifies the key on later starts
key_id = "0d5c1e52-7a41-4c0e-9b53-6f1d2a9e8c37"   # Or mrk- and 32 hexadecimal digits. Default: random
# material = "9f2c..."           # With key_id: hexadecimal, base64, or a private key in PEM. Default: random
description = "Application data"
key_spec = "SYMMETRIC_DEFAULT"   # As in CreateKey
key_usage = "ENCRYPT_DECRYPT"    # As in CreateKey
tags = { team = "payments" }
region = "us-east-1"             # Default: the first of --regions
replicas = []                    # Regions that get a replica with the same aliases and tags
multi_region = false             # Default: true with replicas, or with an mrk- id
# policy = '''{ ... }'''         # Key policy in JSON. Default: the account has full access
"#;

/// The contents of a seed file.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Seed {
    #[serde(default)]
    keys: Vec<SeedKey>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SeedKey {
    key_id: Option<String>,
    material: Option<String>,
    #[serde(default)]
    aliases: Vec<String>,
    description: Option<String>,
    key_spec: Option<String>,
    key_usage: Option<String>,
    policy: Option<String>,
    #[serde(default)]
    tags: BTreeMap<String, String>,
    /// Filled in by [`Seed::read`] if the file omits it.
    #[serde(default)]
    region: String,
    #[serde(default)]
    replicas: Vec<String>,
    multi_region: Option<bool>,
}

/// Removes the excerpt from a TOML error, because the line may hold key material.
fn without_quoted_lines(error: anyhow::Error) -> anyhow::Error {
    let text = format!("{error:#}");
    let is_excerpt = |line: &str| {
        let rest = line.trim_start_matches(|c: char| c == ' ' || c.is_ascii_digit());
        rest.starts_with('|')
    };
    let kept = Vec::from_iter(text.lines().filter(|line| !is_excerpt(line)));
    anyhow::anyhow!(kept.join(": "))
}

impl Seed {
    /// Reads a seed file and checks it against the regions that will run.
    pub(super) fn read(path: &Path, regions: &[String]) -> anyhow::Result<Self> {
        let mut seed: Self = read_toml(path).map_err(without_quoted_lines)?;
        let mut aliases = BTreeSet::new();
        for (number, key) in (1..).zip(&mut seed.keys) {
            if key.region.is_empty() {
                key.region = regions.first().cloned().unwrap_or_default();
            }
            let checked = key.check(regions, &mut aliases);
            checked.with_context(|| format!("key {number} in {} is invalid", path.display()))?;
        }
        Ok(seed)
    }

    /// Creates the keys, replicas and aliases that do not exist yet.
    pub(super) async fn apply(&self, cluster: &Cluster) -> anyhow::Result<()> {
        for key in &self.keys {
            let applied = key.apply(cluster).await;
            applied.with_context(|| format!("cannot seed {}", key.name()))?;
        }
        Ok(())
    }
}

impl SeedKey {
    /// Validates the entry, and adds its id and its (region, alias) pairs to `taken`.
    fn check(&self, regions: &[String], taken: &mut BTreeSet<(String, String)>) -> anyhow::Result<()> {
        match &self.key_id {
            Some(id) => {
                let is_new = taken.insert((String::new(), id.clone()));
                anyhow::ensure!(is_new, "key_id {id:?} is listed twice");
                anyhow::ensure!(
                    self.is_multi_region() == id.starts_with("mrk-"),
                    "key_id must begin with mrk- if and only if the key is multi-Region"
                );
            }
            None => {
                anyhow::ensure!(
                    !self.aliases.is_empty(),
                    "it needs a key_id, or at least one alias"
                );
                anyhow::ensure!(
                    self.material.is_none(),
                    "material needs a key_id, because ciphertexts contain it"
                );
            }
        }
        self.material()?;

        anyhow::ensure!(
            self.is_multi_region() || self.replicas.is_empty(),
            "it has replicas, so multi_region cannot be false"
        );
        for region in self.replicas.iter().chain([&self.region]) {
            anyhow::ensure!(regions.contains(region), "region {region} is not in --regions");
            for alias in &self.aliases {
                anyhow::ensure!(
                    alias.starts_with("alias/"),
                    "{alias:?} must start with \"alias/\""
                );
                let is_new = taken.insert((region.clone(), alias.clone()));
                anyhow::ensure!(is_new, "{alias} is listed twice for {region}");
            }
        }
        Ok(())
    }

    fn is_multi_region(&self) -> bool {
        self.multi_region
            .unwrap_or(!self.replicas.is_empty() || self.name().starts_with("mrk-"))
    }

    /// The id or the alias that identifies the key.
    fn name(&self) -> &str {
        self.key_id
            .as_ref()
            .or(self.aliases.first())
            .map_or("", String::as_str)
    }

    fn spec(&self) -> &str {
        self.key_spec.as_deref().unwrap_or(SYMMETRIC)
    }

    fn material(&self) -> anyhow::Result<Vec<u8>> {
        self.material
            .as_ref()
            .map_or(Ok(Vec::new()), |text| super::material::decode(text, self.spec()))
    }

    fn tags(&self) -> Vec<Tag> {
        let tag = |(key, value): (&String, &String)| Tag {
            tag_key: key.clone(),
            tag_value: value.clone(),
        };
        self.tags.iter().map(tag).collect()
    }

    async fn apply(&self, cluster: &Cluster) -> anyhow::Result<()> {
        if let Some(id) = &self.key_id {
            self.adopt(cluster, id).await?;
        }

        let mut primary = client(cluster, &self.region)?;
        let key = match describe(&mut primary, self.name()).await? {
            Some(key) => self.check_matches(key)?,
            None => self.create(&mut primary).await?,
        };
        self.add_aliases(&mut primary, &key.key_id).await?;

        for region in &self.replicas {
            self.add_replica(cluster, &mut primary, &key, region).await?;
        }
        Ok(())
    }

    /// Replicates the key to `region` if necessary, waits for the replica, and adds its aliases.
    async fn add_replica(
        &self,
        cluster: &Cluster,
        primary: &mut Kms,
        key: &KeyMetadata,
        region: &str,
    ) -> anyhow::Result<()> {
        let mut replica = client(cluster, region)?;
        let mut replicas = key
            .multi_region_configuration
            .iter()
            .flat_map(|set| &set.replica_keys);
        let is_requested = replicas.any(|replica| replica.region == region);
        if !is_requested && describe(&mut replica, &key.key_id).await?.is_none() {
            let request = ReplicateKeyRequest {
                key_id: key.key_id.clone(),
                replica_region: region.to_owned(),
                policy: self.policy.clone(),
                description: self.description.clone(),
                tags: self.tags(),
                ..Default::default()
            };
            primary
                .replicate_key(request)
                .await
                .map_err(|status| rejection(&status))?;
        }

        until(&format!("the replica in {region}"), READY_WITHIN, || async {
            let found = describe(&mut replica.clone(), &key.key_id).await?;
            anyhow::ensure!(
                found.is_some_and(|key| key.key_state != "Creating"),
                "it is being created"
            );
            Ok(())
        })
        .await?;
        self.add_aliases(&mut replica, &key.key_id).await
    }

    /// Creates the key with its chosen id, unless it exists.
    async fn adopt(&self, cluster: &Cluster, id: &str) -> anyhow::Result<()> {
        let key = KeyToAdopt {
            arn: adoption::key_arn(cluster, &self.region, id),
            key_spec: self.spec().to_owned(),
            key_usage: adoption::key_usage(self.spec(), self.key_usage.as_deref())
                .context("this key_spec needs a key_usage")?,
            origin: "AWS_KMS".to_owned(),
            description: self.description.clone().unwrap_or_default(),
            policy: self.policy.clone().unwrap_or_default(),
            tags: self.tags.clone(),
            aliases: self.aliases.clone(),
            enabled: true,
            primary_region: self.is_multi_region().then(|| self.region.clone()),
            material: self.material()?,
            ..Default::default()
        };
        adoption::adopt(cluster, &self.region, key).await
    }

    async fn create(&self, kms: &mut Kms) -> anyhow::Result<KeyMetadata> {
        let request = CreateKeyRequest {
            description: self.description.clone(),
            key_spec: self.key_spec.clone(),
            key_usage: self.key_usage.clone(),
            policy: self.policy.clone(),
            tags: self.tags(),
            multi_region: Some(self.is_multi_region()),
            ..Default::default()
        };
        let response = kms
            .create_key(request)
            .await
            .map_err(|status| rejection(&status))?;
        response
            .into_inner()
            .key_metadata
            .context("CreateKey returned no metadata")
    }

    /// Rejects an existing key that differs from the entry in a property that cannot be changed.
    fn check_matches(&self, key: KeyMetadata) -> anyhow::Result<KeyMetadata> {
        let is_multi_region = key.multi_region.unwrap_or(false);
        anyhow::ensure!(
            self.spec() == key.key_spec
                && self
                    .key_usage
                    .as_ref()
                    .is_none_or(|usage| *usage == key.key_usage)
                && self.is_multi_region() == is_multi_region,
            "it already names a different kind of key (key_spec {}, key_usage {}, multi_region \
             {is_multi_region}). Use another name, or an empty --folder",
            key.key_spec,
            key.key_usage
        );
        Ok(key)
    }

    /// Creates the missing aliases. An existing alias keeps its target.
    async fn add_aliases(&self, kms: &mut Kms, key_id: &str) -> anyhow::Result<()> {
        for alias in &self.aliases {
            if describe(kms, alias).await?.is_none() {
                let request = CreateAliasRequest {
                    alias_name: alias.clone(),
                    target_key_id: key_id.to_owned(),
                };
                kms.create_alias(request)
                    .await
                    .map_err(|status| rejection(&status))?;
            }
        }
        Ok(())
    }
}

fn client(cluster: &Cluster, region: &str) -> anyhow::Result<Kms> {
    cluster.kms(
        cluster
            .nodes_of(region)
            .first()
            .context("the region has no node")?,
    )
}

async fn describe(kms: &mut Kms, key_id: &str) -> anyhow::Result<Option<KeyMetadata>> {
    let request = DescribeKeyRequest {
        key_id: key_id.to_owned(),
        ..Default::default()
    };
    match kms.describe_key(request).await {
        Ok(response) => Ok(response.into_inner().key_metadata),
        Err(status) if status.code() == tonic::Code::NotFound => Ok(None),
        Err(status) => Err(rejection(&status)),
    }
}
