//! Derives a request's condition keys from its caller, resource and parameters.

use std::collections::BTreeMap;

use serde_json::Value;

use super::setup::{ACCOUNT, On, REGION, Setup};
use crate::query::{CallerType, FactValue};

/// The values, by lower-case condition key.
#[derive(Default)]
struct Collected(BTreeMap<String, FactValue>);

impl Collected {
    fn one(&mut self, key: &str, value: impl Into<String>) {
        self.0.insert(key.to_lowercase(), FactValue::One(value.into()));
    }

    /// Adds a key unless the value is null. Numbers and booleans are converted to text.
    fn given(&mut self, key: &str, value: &Value) {
        match value {
            Value::Null => {}
            Value::String(text) => self.one(key, text.clone()),
            other => self.one(key, other.to_string()),
        }
    }

    fn many(&mut self, key: &str, values: impl IntoIterator<Item = String>) {
        let values: Vec<_> = values.into_iter().collect();
        if !values.is_empty() {
            self.0.insert(key.to_lowercase(), FactValue::Many(values));
        }
    }

    fn tags(&mut self, prefix: &str, tags: &Value) {
        for (name, value) in tags.as_object().into_iter().flatten() {
            self.given(&format!("{prefix}/{name}"), value);
        }
    }
}

pub(super) fn facts(setup: &Setup, action: &str, on: &On<'_>) -> BTreeMap<String, FactValue> {
    let mut facts = Collected::default();
    add_caller_keys(&mut facts, setup);
    add_request_keys(&mut facts, setup, action);
    match on {
        On::Key { key, .. } => add_key_keys(&mut facts, setup, action, key),
        On::Role { role, .. } => facts.tags("aws:ResourceTag", &role["tags"]),
        On::Other { .. } => facts.tags("aws:ResourceTag", setup.get("resource_tags")),
    }
    // Authorization on an alias has no condition keys from the KMS key or the request's parameters.
    if !matches!(on, On::Other { arn } if arn.contains(":alias/")) {
        add_parameter_keys(&mut facts, setup, action);
    }
    for (key, value) in setup.get("context").as_object().into_iter().flatten() {
        facts.given(key, value);
    }
    facts.0
}

fn add_caller_keys(facts: &mut Collected, setup: &Setup) {
    let caller = &setup.caller;
    match &caller.caller_type {
        CallerType::Service { name } => return facts.one("aws:PrincipalServiceName", name.clone()),
        CallerType::Federated { .. } => {
            for (claim, value) in setup.get("caller")["claims"].as_object().into_iter().flatten() {
                facts.given(&format!("{}:{claim}", caller.name), value);
            }
            return;
        }
        _ => {}
    }
    facts.one("aws:PrincipalArn", caller.identity_arn.clone());
    facts.one("aws:PrincipalAccount", caller.account.clone());
    facts.tags("aws:PrincipalTag", &setup.get("caller")["tags"]);
    facts.tags("aws:PrincipalTag", &setup.get("caller")["session_tags"]);
    match &caller.caller_type {
        CallerType::Root => {
            facts.one("aws:PrincipalType", "Account");
            facts.one("aws:userid", caller.account.clone());
        }
        CallerType::User { id } => {
            facts.one("aws:PrincipalType", "User");
            facts.one("aws:userid", id.clone());
            facts.one("aws:username", caller.name.clone());
        }
        CallerType::Session { role_id, .. } => {
            facts.one("aws:PrincipalType", "AssumedRole");
            facts.one(
                "aws:userid",
                format!("{role_id}:{}", caller.arn.rsplit('/').next().unwrap()),
            );
            facts.one("aws:TokenIssueTime", "2026-03-01T11:00:00Z");
        }
        CallerType::Service { .. } | CallerType::Federated { .. } => {}
    }
}

fn add_request_keys(facts: &mut Collected, setup: &Setup, action: &str) {
    facts.one("aws:CurrentTime", "2026-03-01T12:00:00Z");
    facts.one("aws:EpochTime", "1772366400");
    facts.one("aws:SecureTransport", "true");
    facts.one("aws:ViaAWSService", "false");
    facts.one("aws:SourceIp", "192.0.2.1");
    facts.one("aws:UserAgent", "table");
    facts.one("aws:ResourceAccount", ACCOUNT);
    let region = setup
        .parameter("ReplicaRegion")
        .as_str()
        .filter(|_| action == "kms:CreateKey");
    facts.one("aws:RequestedRegion", region.unwrap_or(REGION));
}

fn add_key_keys(facts: &mut Collected, setup: &Setup, action: &str, key: &Value) {
    let text = |name: &str, default: &str| key[name].as_str().unwrap_or(default).to_owned();
    facts.one("kms:CallerAccount", setup.caller.account.clone());
    facts.one("kms:KeySpec", text("spec", "SYMMETRIC_DEFAULT"));
    facts.one("kms:KeyUsage", text("usage", "ENCRYPT_DECRYPT"));
    facts.one("kms:KeyOrigin", text("origin", "AWS_KMS"));
    facts.one("kms:MultiRegion", key["multi_region"].is_string().to_string());
    facts.given("kms:MultiRegionKeyType", &key["multi_region"]);
    facts.many("kms:ResourceAliases", texts(&key["aliases"]));
    facts.tags("aws:ResourceTag", &key["tags"]);
    if let Some((_, alias)) = setup
        .parameter("KeyId")
        .as_str()
        .and_then(|id| id.split_once("alias/"))
    {
        facts.one("kms:RequestAlias", format!("alias/{alias}"));
    }
    if action.starts_with("kms:ReEncrypt") {
        let same = setup.parameter("DestinationKeyId") == &setup.get("key")["arn"];
        facts.one("kms:ReEncryptOnSameKey", same.to_string());
    }
}

/// Adds the keys that come from parameters. An omitted parameter contributes its default, except where AWS
/// documents otherwise.
fn add_parameter_keys(facts: &mut Collected, setup: &Setup, action: &str) {
    let parameter = |name: &str| setup.parameter(name);
    let mut or = |key: &str, name: &str, default: &str| {
        facts.one(key, parameter(name).as_str().unwrap_or(default));
    };
    let operation = action.split_once(':').unwrap().1;
    match operation {
        "CreateKey" => {
            or("kms:KeySpec", "KeySpec", "SYMMETRIC_DEFAULT");
            or("kms:KeyUsage", "KeyUsage", "ENCRYPT_DECRYPT");
            or("kms:KeyOrigin", "Origin", "AWS_KMS");
            facts.one("kms:MultiRegion", (parameter("MultiRegion") == true).to_string());
        }
        "Encrypt" | "Decrypt" | "ReEncryptFrom" | "ReEncryptTo" => or(
            "kms:EncryptionAlgorithm",
            "EncryptionAlgorithm",
            "SYMMETRIC_DEFAULT",
        ),
        "Sign" | "Verify" => or("kms:MessageType", "MessageType", "RAW"),
        "ScheduleKeyDeletion" => {
            let days = parameter("PendingWindowInDays").as_u64().unwrap_or(30);
            facts.one("kms:ScheduleKeyDeletionPendingWindowInDays", days.to_string());
        }
        "CreateGrant" => add_grant_keys(facts, setup),
        "ListGrants" | "RevokeGrant" => facts.one("kms:GrantIsForAWSResource", "false"),
        _ if operation.starts_with("GenerateDataKey") => {
            facts.one("kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT")
        }
        _ => {}
    }
    for (key, name) in [
        (
            "kms:BypassPolicyLockoutSafetyCheck",
            "BypassPolicyLockoutSafetyCheck",
        ),
        ("kms:DataKeyPairSpec", "KeyPairSpec"),
        ("kms:ExpirationModel", "ExpirationModel"),
        ("kms:MacAlgorithm", "MacAlgorithm"),
        ("kms:PrimaryRegion", "PrimaryRegion"),
        ("kms:ReplicaRegion", "ReplicaRegion"),
        ("kms:SigningAlgorithm", "SigningAlgorithm"),
        ("kms:ValidTo", "ValidTo"),
        ("kms:WrappingAlgorithm", "WrappingAlgorithm"),
        ("kms:WrappingKeySpec", "WrappingKeySpec"),
        ("iam:PermissionsBoundary", "PermissionsBoundary"),
        ("sts:ExternalId", "ExternalId"),
    ] {
        facts.given(key, parameter(name));
    }
    add_context_keys(facts, parameter("EncryptionContext"));
    let mut keys = texts(parameter("TagKeys"));
    for tag in parameter("Tags").as_array().into_iter().flatten() {
        let (key, value) = if tag["TagKey"].is_string() {
            (&tag["TagKey"], &tag["TagValue"])
        } else {
            (&tag["Key"], &tag["Value"])
        };
        facts.given(&format!("aws:RequestTag/{}", key.as_str().unwrap()), value);
        keys.push(key.as_str().unwrap().to_owned());
    }
    facts.many("aws:TagKeys", keys);
}

fn add_grant_keys(facts: &mut Collected, setup: &Setup) {
    facts.one("kms:GrantIsForAWSResource", "false");
    facts.given("kms:GranteePrincipal", setup.parameter("GranteePrincipal"));
    facts.given("kms:RetiringPrincipal", setup.parameter("RetiringPrincipal"));
    facts.many("kms:GrantOperations", texts(setup.parameter("Operations")));
    for (kind, pairs) in setup.parameter("Constraints").as_object().into_iter().flatten() {
        facts.one("kms:GrantConstraintType", kind.clone());
        add_context_keys(facts, pairs);
    }
}

fn add_context_keys(facts: &mut Collected, pairs: &Value) {
    let pairs = pairs.as_object().into_iter().flatten();
    facts.many(
        "kms:EncryptionContextKeys",
        pairs.clone().map(|(name, _)| name.clone()),
    );
    for (name, value) in pairs {
        facts.given(&format!("kms:EncryptionContext:{name}"), value);
    }
}

fn texts(values: &Value) -> Vec<String> {
    values
        .as_array()
        .into_iter()
        .flatten()
        .map(|value| value.as_str().unwrap().to_owned())
        .collect()
}
