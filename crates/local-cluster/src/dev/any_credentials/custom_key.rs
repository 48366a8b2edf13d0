//! CreateKey with LocalStack's tags, which choose the key's id and material.
//!
//! The node never sees such a request. The proxy creates the key through the operators' API, as it does for a seed.

use super::TARGET;
use crate::cluster::Cluster;
use crate::dev::adoption::{self, SYMMETRIC};
use crate::dev::material;
use anyhow::Context;
use hyper::HeaderMap;
use kms_domain::vocabulary::KeyId;
use kms_proto::admin::v1::KeyToAdopt;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use uuid::Uuid;

const ID_TAG: &str = "_custom_id_";
const MATERIAL_TAG: &str = "_custom_key_material_";

/// The start of every error about such a key.
pub(super) const NOT_CREATED: &str = "Cannot create the key with _custom_id_ or _custom_key_material_";

/// The error for a caller that the proxy cannot authenticate or authorize.
pub(super) const NEEDS_FIXED_KEY: &str = "The tags _custom_id_ and _custom_key_material_ bypass the caller's \
    policies, so they need the fixed access key, or credentials such as test and test.";

/// The parameters of a CreateKey request that has one of the tags.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct CustomKey {
    tags: Vec<Tag>,
    description: Option<String>,
    policy: Option<String>,
    key_spec: Option<String>,
    customer_master_key_spec: Option<String>,
    key_usage: Option<String>,
    origin: Option<String>,
    multi_region: Option<bool>,
    custom_key_store_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Tag {
    tag_key: String,
    tag_value: String,
}

impl CustomKey {
    /// Returns `None` for any other request, including a malformed one, which the node then rejects.
    pub(super) fn requested_by(headers: &HeaderMap, body: &[u8]) -> Option<Self> {
        if headers.get(TARGET)?.as_bytes() != b"TrentService.CreateKey" {
            return None;
        }

        let key: Self = serde_json::from_slice(body).ok()?;
        let is_custom = key.tag(ID_TAG).is_some() || key.tag(MATERIAL_TAG).is_some();
        is_custom.then_some(key)
    }

    /// Creates the key and returns its id. An existing key is kept, so that a set-up script can run again.
    pub(super) async fn create(&self, cluster: &Cluster, region: &str) -> anyhow::Result<String> {
        anyhow::ensure!(
            self.custom_key_store_id.is_none(),
            "the tags do not work in a custom key store"
        );
        let key_id = self.key_id()?;
        let material = match self.tag(MATERIAL_TAG) {
            Some(text) => material::decode_base64(text, self.spec())?,
            None => Vec::new(),
        };

        let key = KeyToAdopt {
            arn: adoption::key_arn(cluster, region, &key_id),
            key_spec: self.spec().to_owned(),
            key_usage: self.usage().context("this KeySpec needs a KeyUsage")?,
            origin: self.origin().to_owned(),
            description: self.description.clone().unwrap_or_default(),
            policy: self.policy.clone().unwrap_or_default(),
            tags: self.stored_tags(),
            enabled: true,
            primary_region: self.is_multi_region().then(|| region.to_owned()),
            material,
            ..Default::default()
        };
        adoption::adopt(cluster, region, key).await?;
        Ok(key_id)
    }

    /// Describes the key in a response of DescribeKey, if it cannot stand for the new key that was requested.
    pub(super) fn conflict_with(&self, described: &[u8]) -> Option<&'static str> {
        let described: Value = serde_json::from_slice(described).unwrap_or_default();
        let metadata = &described["KeyMetadata"];
        let is_same_kind = metadata["KeySpec"] == self.spec()
            && metadata["KeyUsage"].as_str() == self.usage().as_deref()
            && metadata["Origin"] == self.origin();
        if !is_same_kind {
            return Some("a different kind of key");
        }

        match metadata["KeyState"].as_str()? {
            "PendingDeletion" | "PendingReplicaDeletion" => Some(
                "a key that is pending deletion. Call CancelKeyDeletion and EnableKey, or choose another id",
            ),
            "Disabled" => Some("a disabled key. Call EnableKey, or choose another id"),
            _ => None,
        }
    }

    /// Returns the chosen id, or else a random one.
    fn key_id(&self) -> anyhow::Result<String> {
        let Some(chosen) = self.tag(ID_TAG).map(str::trim) else {
            let random = Uuid::new_v4();
            return Ok(if self.is_multi_region() {
                format!("mrk-{}", random.simple())
            } else {
                random.to_string()
            });
        };

        let key_id = chosen.parse::<KeyId>().ok().context(
            "the id must be a UUID in lower case, or mrk- followed by 32 hexadecimal digits in lower case",
        )?;
        anyhow::ensure!(
            key_id.is_multi_region() == self.is_multi_region(),
            "the id must begin with mrk- if and only if MultiRegion is true"
        );
        Ok(chosen.to_owned())
    }

    /// As in LocalStack, the key keeps the tag with its id, but not the one with its material.
    fn stored_tags(&self) -> BTreeMap<String, String> {
        let stored = self.tags.iter().filter(|tag| tag.tag_key != MATERIAL_TAG);
        stored
            .map(|tag| (tag.tag_key.clone(), tag.tag_value.clone()))
            .collect()
    }

    fn tag(&self, name: &str) -> Option<&str> {
        let tag = self.tags.iter().find(|tag| tag.tag_key == name)?;
        Some(&tag.tag_value)
    }

    fn spec(&self) -> &str {
        let spec = self.key_spec.as_ref().or(self.customer_master_key_spec.as_ref());
        spec.map_or(SYMMETRIC, String::as_str)
    }

    fn usage(&self) -> Option<String> {
        adoption::key_usage(self.spec(), self.key_usage.as_deref())
    }

    fn origin(&self) -> &str {
        self.origin.as_deref().unwrap_or("AWS_KMS")
    }

    fn is_multi_region(&self) -> bool {
        self.multi_region.unwrap_or(false)
    }
}
