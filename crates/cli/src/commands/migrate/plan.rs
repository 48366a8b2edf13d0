//! The plan file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_proto::admin::v1::KeyToAdopt;
use kms_text::atomic_file;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::failure::Failure;
use crate::output_file::cannot_write;

/// The size limit of a plan, which has room for 100,000 keys with policies of 4 KiB.
const PLAN_MIB_MAX: u32 = 512;

/// The keys of one account and region of the source.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct Plan {
    pub(super) keys: Vec<PlannedKey>,
}

/// One key. Only a skipped key may lack its policy, which the server checks.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct PlannedKey {
    pub(super) arn: String,
    /// Why the key is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) skip: Option<String>,
    /// A warning that `apply` prints when it adopts the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) note: Option<String>,
    pub(super) key_spec: String,
    pub(super) key_usage: String,
    pub(super) origin: String,
    pub(super) enabled: bool,
    pub(super) description: String,
    pub(super) aliases: Vec<String>,
    pub(super) tags: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rotation_period_in_days: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) primary_region: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) replica_regions: Vec<String>,
    /// The grantees of the key's grants, which are not copied.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) grantees: BTreeSet<String>,
    /// The public key of an asymmetric key, against which the import of its private key is checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) public_key: Option<PublicKey>,
    /// The text is kept as it is, because parsing it here would drop a repeated member without an error.
    pub(super) policy: Option<Box<RawValue>>,
}

/// A public key in DER, which the file has in base64.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct PublicKey(Vec<u8>);

impl TryFrom<String> for PublicKey {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match STANDARD.decode(text) {
            Ok(der) if !der.is_empty() => Ok(Self(der)),
            _ => Err("PublicKey is not a public key in base64"),
        }
    }
}

impl From<PublicKey> for String {
    fn from(key: PublicKey) -> Self {
        STANDARD.encode(key.0)
    }
}

impl Plan {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let invalid =
            |problem: String| Failure::Usage(format!("{} is not a valid plan: {problem}", path.display()));
        let text = kms_text::read_up_to(path, PLAN_MIB_MAX)
            .map_err(Failure::local(format!("cannot read {}", path.display())))?;
        let plan: Self = serde_json::from_str(&text)
            .map_err(|error| invalid(kms_text::shorten_error(&error.to_string())))?;
        let mut seen = BTreeSet::new();
        for key in plan.wanted() {
            if let Some(name) = key
                .aliases
                .iter()
                .chain([&key.arn])
                .find(|name| !seen.insert((key.place(), *name)))
            {
                return Err(invalid(format!("{name} occurs twice")));
            }
        }
        Ok(plan)
    }

    pub(super) fn write(&self, path: &Path) -> Result<(), Failure> {
        let text = serde_json::to_string_pretty(self).map_err(|error| cannot_write(path)(error.into()))?;
        atomic_file::write(path, (text + "\n").as_bytes(), atomic_file::PRIVATE).map_err(cannot_write(path))
    }

    /// The keys that are not skipped.
    pub(super) fn wanted(&self) -> impl Iterator<Item = &PlannedKey> {
        self.keys.iter().filter(|key| key.skip.is_none())
    }
}

impl PlannedKey {
    /// Returns `ACCOUNT in REGION`.
    pub(super) fn place(&self) -> String {
        let part = |index| self.arn.split(':').nth(index).unwrap_or_default();
        format!("{} in {}", part(4), part(3))
    }

    pub(super) fn is_asymmetric(&self) -> bool {
        self.key_spec != "SYMMETRIC_DEFAULT" && !self.key_spec.starts_with("HMAC_")
    }

    pub(super) fn to_message(&self) -> KeyToAdopt {
        let policy = self.policy.as_deref().map_or("", RawValue::get);
        KeyToAdopt {
            arn: self.arn.clone(),
            key_spec: self.key_spec.clone(),
            key_usage: self.key_usage.clone(),
            origin: self.origin.clone(),
            description: self.description.clone(),
            // An editor's line ends and indentation must not change the plan's digest, or exceed the size limit.
            policy: policy.split(['\r', '\n']).map(str::trim).collect(),
            tags: self.tags.clone(),
            aliases: self.aliases.clone(),
            enabled: self.enabled,
            rotation_period_days: self.rotation_period_in_days,
            primary_region: self.primary_region.clone(),
            replica_regions: self.replica_regions.clone(),
            material: Vec::new(),
            public_key: self.public_key.clone().map(|key| key.0).unwrap_or_default(),
        }
    }
}
