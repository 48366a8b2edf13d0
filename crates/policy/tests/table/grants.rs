//! Finds a grant that matches a request, following the KMS Developer Guide. The engine receives only the type
//! of the grantee.

use kms_policy::Grantee;
use serde_json::{Map, Value};

use super::setup::Setup;
use crate::query::CallerType;

/// The operations that have an encryption context. Grant constraints apply to these, and in a different way
/// to CreateGrant.
const WITH_CONTEXT: [&str; 8] = [
    "Encrypt",
    "Decrypt",
    "GenerateDataKey",
    "GenerateDataKeyWithoutPlaintext",
    "GenerateDataKeyPair",
    "GenerateDataKeyPairWithoutPlaintext",
    "ReEncryptFrom",
    "ReEncryptTo",
];

pub(super) fn matching_grant(setup: &Setup, action: &str) -> Option<Grantee> {
    let operation = action.strip_prefix("kms:")?;
    let is_caller = |principal: &Value| {
        principal == setup.caller.identity_arn.as_str() || principal == setup.caller.arn.as_str()
    };
    let fits = |grant: &&Value| {
        let lists = |operation: &Value| grant["Operations"].as_array().unwrap().contains(operation);
        if operation == "RetireGrant" && is_caller(&grant["RetiringPrincipal"]) {
            return true;
        }
        is_caller(&grant["GranteePrincipal"])
            && lists(&operation.into())
            && match operation {
                "CreateGrant" => {
                    setup
                        .parameter("Operations")
                        .as_array()
                        .unwrap()
                        .iter()
                        .all(lists)
                        && is_as_narrow(setup.parameter("Constraints"), &grant["Constraints"])
                }
                _ if WITH_CONTEXT.contains(&operation) => {
                    holds(&grant["Constraints"], setup.parameter("EncryptionContext"))
                }
                _ => true,
            }
    };
    setup
        .get("grants")
        .as_array()?
        .iter()
        .find(fits)
        .map(|_| match setup.caller.caller_type {
            CallerType::Session { .. } => Grantee::Role,
            CallerType::Service { .. } => Grantee::Service,
            CallerType::User { .. } | CallerType::Root | CallerType::Federated { .. } => Grantee::User,
        })
}

fn holds(constraints: &Value, context: &Value) -> bool {
    let pairs = |object: &Value| -> Map<String, Value> {
        let members = object.as_object().into_iter().flatten();
        members
            .map(|(name, value)| (name.to_lowercase(), value.clone()))
            .collect()
    };
    let context = pairs(context);
    match &constraints["EncryptionContextEquals"] {
        Value::Null => pairs(&constraints["EncryptionContextSubset"])
            .iter()
            .all(|(name, value)| context.get(name) == Some(value)),
        equals => context == pairs(equals),
    }
}

/// Whether a child grant's constraints are at least as strict as those of the grant that allows creating it.
fn is_as_narrow(child: &Value, parent: &Value) -> bool {
    if parent.is_null() {
        return true;
    }
    match child["EncryptionContextEquals"].as_object() {
        Some(_) => holds(parent, &child["EncryptionContextEquals"]),
        None => {
            parent["EncryptionContextEquals"].is_null() && holds(parent, &child["EncryptionContextSubset"])
        }
    }
}
