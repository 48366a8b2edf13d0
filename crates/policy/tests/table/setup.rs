//! Converts a decision from the tables into one query per required permission.

use std::collections::BTreeMap;

use kms_policy::{Grantee, Kind};
use serde_json::{Map, Value, json};

use super::{facts, grants};
use crate::query::{CallerType, Query, ResourceDocument};

pub(crate) const ACCOUNT: &str = "111122223333";
pub(crate) const OTHER: &str = "444455556666";
pub(crate) const REGION: &str = "venus-south-1";

/// The KMS operations that do not act on a key.
const WITHOUT_KEY: [&str; 4] = [
    "kms:CreateKey",
    "kms:ListKeys",
    "kms:ListAliases",
    "kms:GenerateRandom",
];

/// A decision merged with its scene, with placeholders replaced.
pub(crate) struct Setup {
    all: Value,
    pub(crate) caller: Caller,
}

pub(crate) struct Caller {
    pub(crate) account: String,
    pub(crate) arn: String,
    /// The user's or role's ARN.
    pub(crate) identity_arn: String,
    pub(crate) name: String,
    pub(crate) caller_type: CallerType,
}

/// The resource that a permission applies to.
pub(crate) enum On<'a> {
    Key {
        arn: String,
        key: &'a Value,
    },
    Role {
        arn: String,
        role: &'a Value,
    },
    /// An alias, an IAM identity or `*`.
    Other {
        arn: String,
    },
}

impl Setup {
    fn new(all: &Map<String, Value>) -> Self {
        let spec = &all["caller"];
        let account = if spec["account"] == "{other}" {
            OTHER
        } else {
            ACCOUNT
        }
        .to_owned();
        let caller = caller(spec, account);
        let arn = |name: &str, id: &str| {
            let prefix = if all.get(name).is_some_and(|key| key.get("multi_region").is_some()) {
                "mrk-"
            } else {
                ""
            };
            format!("arn:aws:kms:{REGION}:{ACCOUNT}:key/{prefix}{id}")
        };
        let mut text = Value::Object(all.clone()).to_string();
        for (placeholder, value) in [
            ("{account}", ACCOUNT),
            ("{other}", OTHER),
            ("{region}", REGION),
            ("{key}", &arn("key", "0e5b9f1c-first")),
            ("{target}", &arn("target", "7ad2c3d4-second")),
            ("{caller}", &caller.identity_arn),
            ("{user}", &caller.name),
        ] {
            text = text.replace(placeholder, value);
        }
        let mut all: Value = serde_json::from_str(&text).unwrap();
        all["key"]["arn"] = arn("key", "0e5b9f1c-first").into();
        all["target"]["arn"] = arn("target", "7ad2c3d4-second").into();
        Self { all, caller }
    }

    pub(crate) fn get(&self, name: &str) -> &Value {
        &self.all[name]
    }

    pub(crate) fn parameter(&self, name: &str) -> &Value {
        &self.all["parameters"][name]
    }

    /// The key that a parameter names by ARN or alias.
    fn named_key(&self, parameter: &str) -> &Value {
        match self.parameter(parameter).as_str() {
            Some(arn) if self.all["target"]["arn"] == arn => &self.all["target"],
            _ => &self.all["key"],
        }
    }

    /// The action and resource of every permission that the operation needs.
    fn permissions(&self) -> Vec<(String, On<'_>)> {
        let operation = self.all["operation"].as_str().unwrap();
        let key = on_key(self.named_key("KeyId"));
        let needed = match operation {
            "kms:CreateKey" if self.parameter("Tags").is_array() => {
                vec![
                    (operation, in_account(REGION, "*")),
                    ("kms:TagResource", in_account(REGION, "key/new")),
                ]
            }
            _ if WITHOUT_KEY.contains(&operation) => vec![(operation, in_account(REGION, "*"))],
            "kms:ReEncrypt" => {
                vec![
                    ("kms:ReEncryptFrom", key),
                    ("kms:ReEncryptTo", on_key(self.named_key("DestinationKeyId"))),
                ]
            }
            "kms:CreateAlias" | "kms:DeleteAlias" => vec![(operation, self.alias()), (operation, key)],
            "kms:UpdateAlias" => {
                let new_key = on_key(self.named_key("TargetKeyId"));
                vec![(operation, self.alias()), (operation, key), (operation, new_key)]
            }
            "kms:ReplicateKey" => {
                let region = self.parameter("ReplicaRegion").as_str().unwrap();
                vec![(operation, key), ("kms:CreateKey", in_account(region, "*"))]
            }
            "sts:AssumeRole" if self.parameter("Tags").is_array() => {
                vec![(operation, self.role()), ("sts:TagSession", self.role())]
            }
            _ if operation.starts_with("sts:") => vec![(operation, self.role())],
            _ if operation.starts_with("iam:") => {
                vec![(
                    operation,
                    On::Other {
                        arn: self.all["resource"].as_str().unwrap().to_owned(),
                    },
                )]
            }
            _ => vec![(operation, key)],
        };
        needed
            .into_iter()
            .map(|(action, on)| (action.to_owned(), on))
            .collect()
    }

    fn alias(&self) -> On<'_> {
        in_account(REGION, self.parameter("AliasName").as_str().unwrap())
    }

    fn role(&self) -> On<'_> {
        let role = &self.all["role"];
        On::Role {
            arn: format!("arn:aws:iam::{ACCOUNT}:role/{}", role["name"].as_str().unwrap()),
            role,
        }
    }

    fn grant(&self, action: &str, on: &On<'_>) -> Option<Grantee> {
        let first = matches!(on, On::Key { key, .. } if key["arn"] == self.all["key"]["arn"]);
        if first {
            grants::matching_grant(self, action)
        } else {
            None
        }
    }
}

fn in_account(region: &str, rest: &str) -> On<'static> {
    On::Other {
        arn: format!("arn:aws:kms:{region}:{ACCOUNT}:{rest}"),
    }
}

fn on_key(key: &Value) -> On<'_> {
    On::Key {
        arn: key["arn"].as_str().unwrap().to_owned(),
        key,
    }
}

pub(crate) fn queries(all: &Map<String, Value>) -> Vec<Query> {
    let setup = Setup::new(all);
    let spec = setup.get("caller");
    let mut identity: Vec<_> = list(&spec["policies"]).map(document).collect();
    for policies in spec["groups"].as_object().into_iter().flat_map(Map::values) {
        identity.extend(list(policies).map(document));
    }
    let optional = |name: &str| spec.get(name).map(document);
    let to_query = |(action, on): (String, On<'_>)| Query {
        account: setup.caller.account.clone(),
        arn: setup.caller.arn.clone(),
        caller_type: setup.caller.caller_type.clone(),
        facts: facts::facts(&setup, &action, &on),
        grant: setup.grant(&action, &on),
        resource_policy: resource_policy(&on),
        action,
        resource: match on {
            On::Key { arn, .. } | On::Role { arn, .. } | On::Other { arn } => arn,
        },
        owner: ACCOUNT.to_owned(),
        identity: identity.clone(),
        boundary: optional("boundary"),
        session: optional("session_policy").into_iter().collect(),
    };
    setup.permissions().into_iter().map(to_query).collect()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Wraps a bare list of statements in a document of version 2012-10-17.
fn document(policy: &Value) -> Value {
    match policy {
        Value::Array(_) => json!({ "Version": "2012-10-17", "Statement": policy }),
        _ => policy.clone(),
    }
}

fn resource_policy(on: &On<'_>) -> Option<ResourceDocument> {
    let (policy, kind) = match on {
        On::Key { key, .. } => (
            key.get("policy").map_or_else(default_key_policy, document),
            Kind::Key,
        ),
        On::Role { role, .. } => (document(&role["trust"]), Kind::Trust),
        On::Other { .. } => return None,
    };
    let mut ids = BTreeMap::new();
    collect_ids(&policy, &mut ids);
    Some(ResourceDocument { policy, kind, ids })
}

fn default_key_policy() -> Value {
    document(&json!([{
        "Effect": "Allow",
        "Principal": { "AWS": format!("arn:aws:iam::{ACCOUNT}:root") },
        "Action": "kms:*",
        "Resource": "*",
    }]))
}

/// Assigns a unique id to every user and role in a document, as if they all existed when it was stored.
fn collect_ids(value: &Value, ids: &mut BTreeMap<String, String>) {
    match value {
        Value::String(text) if text.contains(":user/") || text.contains(":role/") => {
            ids.insert(text.clone(), id(text));
        }
        Value::Array(values) => values.iter().for_each(|value| collect_ids(value, ids)),
        Value::Object(members) => members.values().for_each(|value| collect_ids(value, ids)),
        _ => {}
    }
}

/// Derives a user's or role's unique id from its ARN.
fn id(arn: &str) -> String {
    let prefix = if arn.contains(":user/") { "AIDA" } else { "AROA" };
    let digest = arn.bytes().fold(7_u64, |digest, byte| {
        digest.wrapping_mul(1_000_003) ^ u64::from(byte)
    });
    format!("{prefix}{digest:017}")
}

fn caller(spec: &Value, account: String) -> Caller {
    let renewed = |id: String| {
        if spec["made_again"] == true {
            id.replace("AIDA", "AIDANEW").replace("AROA", "AROANEW")
        } else {
            id
        }
    };
    if spec["root"] == true {
        let arn = format!("arn:aws:iam::{account}:root");
        return Caller {
            account,
            arn: arn.clone(),
            identity_arn: arn,
            name: "root".to_owned(),
            caller_type: CallerType::Root,
        };
    }
    if let Some(name) = spec["user"].as_str() {
        let arn = format!("arn:aws:iam::{account}:user/{name}");
        let caller_type = CallerType::User {
            id: renewed(id(&arn)),
        };
        return Caller {
            account,
            arn: arn.clone(),
            identity_arn: arn,
            name: name.to_owned(),
            caller_type,
        };
    }
    if let Some(name) = spec["service"].as_str().map(ToOwned::to_owned) {
        let caller_type = CallerType::Service { name: name.clone() };
        return Caller {
            account,
            arn: name.clone(),
            identity_arn: name.clone(),
            name,
            caller_type,
        };
    }
    if let Some(host) = spec["web_identity"].as_str() {
        let provider = format!("arn:aws:iam::{account}:oidc-provider/{host}");
        let caller_type = CallerType::Federated {
            provider: provider.clone(),
        };
        return Caller {
            account,
            arn: provider.clone(),
            identity_arn: provider,
            name: host.to_owned(),
            caller_type,
        };
    }
    let name = spec["role"].as_str().unwrap().to_owned();
    let role_arn = format!("arn:aws:iam::{account}:role/{name}");
    let arn = format!(
        "arn:aws:sts::{account}:assumed-role/{name}/{}",
        spec["session"].as_str().unwrap_or("any")
    );
    let caller_type = CallerType::Session {
        role_arn: role_arn.clone(),
        role_id: renewed(id(&role_arn)),
    };
    Caller {
        account,
        arn,
        identity_arn: role_arn,
        name,
        caller_type,
    }
}
