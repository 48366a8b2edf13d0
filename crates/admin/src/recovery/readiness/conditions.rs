//! Chooses values for the condition keys that a caller controls, from those that policies and grants name.

use super::policies::elements;
use kms_authz::{Action, Parameter, Parameters, condition_parameters};
use kms_domain::KmsError;
use kms_domain::model::grant::Grant;
use kms_domain::model::iam::IamResource;
use kms_domain::model::key::Key;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::vocabulary::EncryptionContext;
use kms_policy::Kind;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The values of condition keys in one sample.
pub(super) type Conditions = BTreeMap<String, String>;

const CONTEXT_PREFIX: &str = "kms:EncryptionContext:";
const ENCRYPTION_ALGORITHM: &str = "kms:encryptionalgorithm";
const SOURCE_IP: &str = "aws:sourceip";

/// The condition keys that samples vary, apart from the encryption context.
const VARIED: [&str; 9] = [
    SOURCE_IP,
    "aws:useragent",
    ENCRYPTION_ALGORITHM,
    "kms:datakeypairspec",
    "kms:encapsulationalgorithm",
    "kms:keyagreementalgorithm",
    "kms:macalgorithm",
    "kms:messagetype",
    "kms:signingalgorithm",
];

const VALUE_BYTES_MAX: usize = 1_024;

/// The most values that are taken from one condition.
const VALUES_PER_CONDITION_MAX: usize = 64;

/// The most values that are added to a variant because other statements require them.
const REQUIRED_VALUES_MAX: usize = 16;

/// Collects the sets of values to try for one caller and key.
#[derive(Default)]
pub(super) struct Variants {
    found: BTreeSet<Conditions>,
    /// Values that satisfy an Allow or avoid a Deny. Without them, one statement could hide another's effect.
    required: Conditions,
}

impl Variants {
    pub(super) fn add_grant(&mut self, grant: &Grant) {
        let pairs = grant
            .pairs()
            .map(|(name, value)| (format!("{CONTEXT_PREFIX}{name}"), value.to_owned()));
        self.found.insert(pairs.collect());
    }

    pub(super) fn add_policy(&mut self, text: &PolicyText, kind: Kind, principal: Option<&IamResource>) {
        let is_varied = |key: &str| key.starts_with("kms:encryptioncontext") || VARIED.contains(&key);
        if text
            .document(kind)
            .is_some_and(|document| document.condition_keys().any(is_varied))
        {
            let document: Value = serde_json::from_str(text).unwrap_or_default();
            for statement in elements(&document["Statement"]) {
                self.add_statement(statement, principal);
            }
        }
    }

    /// Adds a variant with the first value of each condition, another with the second values, and so on.
    fn add_statement(&mut self, statement: &Value, principal: Option<&IamResource>) {
        let mut choices: Vec<Vec<(String, String)>> = Vec::new();
        for (operator, keys) in statement["Condition"].as_object().into_iter().flatten() {
            let is_negated = operator.contains("Not");
            let is_required = operator == "Null" || is_negated == (statement["Effect"] == "Deny");
            for (key, values) in keys.as_object().into_iter().flatten() {
                let entries: Vec<(String, String)> = elements(values)
                    .iter()
                    .take(VALUES_PER_CONDITION_MAX)
                    .filter_map(|value| entry(operator, key, with_variables(value, principal)))
                    .collect();
                let Some((name, value)) = entries.first() else {
                    continue;
                };

                if is_required && self.required.len() < REQUIRED_VALUES_MAX {
                    self.required.entry(name.clone()).or_insert_with(|| value.clone());
                }
                // A condition on the context's keys names no value, so the other conditions override it.
                let position = if value.is_empty() { 0 } else { choices.len() };
                choices.insert(position, entries);
            }
        }

        for index in 0..choices.iter().map(Vec::len).max().unwrap_or(0) {
            let variant = choices
                .iter()
                .map(|entries| entries[index % entries.len()].clone());
            self.found.insert(variant.collect());
        }
    }

    /// Returns every variant, including the empty one, both alone and with the required values.
    pub(super) fn finish(mut self) -> BTreeSet<Conditions> {
        self.found.insert(Conditions::new());
        let mut all = self.found.clone();
        for variant in self.found {
            let mut combined = self.required.clone();
            combined.extend(variant);
            all.insert(combined);
        }
        all
    }
}

/// Returns a condition key and value that match a policy's value. A pattern matches its own text.
fn entry(operator: &str, key: &str, value: String) -> Option<(String, String)> {
    let lower = key.to_ascii_lowercase();
    if lower.starts_with("kms:encryptioncontext:") {
        let name = key.get(CONTEXT_PREFIX.len()..)?;
        return Some((format!("{CONTEXT_PREFIX}{name}"), value));
    }
    match lower.as_str() {
        "kms:encryptioncontextkeys" => Some((format!("{CONTEXT_PREFIX}{value}"), String::new())),
        _ if operator == "Null" => None,
        SOURCE_IP => Some((SOURCE_IP.to_owned(), value.split('/').next()?.to_owned())),
        name => VARIED.contains(&name).then(|| (name.to_owned(), value)),
    }
}

/// Returns a policy's value as text, with the principal's name and tags in place of their variables.
fn with_variables(value: &Value, principal: Option<&IamResource>) -> String {
    let mut text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    if let Some(principal) = principal
        && text.contains('$')
    {
        text = text.replace("${aws:username}", &principal.name);
        for (name, value) in &principal.tags {
            text = text.replace(
                &format!("${{aws:PrincipalTag/{}}}", name.as_str()),
                value.as_str(),
            );
        }
    }
    text
}

/// The validated conditions of a sample.
pub(super) struct Inputs {
    context: EncryptionContext,
    others: Conditions,
}

impl Inputs {
    pub(super) fn new(conditions: &Conditions) -> Result<Self, KmsError> {
        let mut pairs = BTreeMap::new();
        let mut others = Conditions::new();
        for (key, value) in conditions {
            if let Some(name) = key.strip_prefix(CONTEXT_PREFIX) {
                pairs.insert(name.to_owned(), value.clone());
            } else if VARIED.contains(&key.as_str()) && value.len() <= VALUE_BYTES_MAX {
                others.insert(key.clone(), value.clone());
            } else {
                return Err(KmsError::Validation(format!(
                    "conditions: {key:.64} is not supported, or has more than {VALUE_BYTES_MAX} bytes"
                )));
            }
        }
        let context = EncryptionContext::new(pairs)
            .map_err(|malformed| KmsError::Validation(format!("conditions: {malformed}")))?;
        Ok(Self { context, others })
    }

    /// The encryption context, if the action has one.
    pub(super) fn context(&self, action: Action) -> Option<&EncryptionContext> {
        action.has_encryption_context().then_some(&self.context)
    }

    pub(super) fn parameters(&self, action: Action, key: &Key) -> Parameters {
        let mut parameters = Parameters::default();
        for (name, value) in &self.others {
            if name.starts_with("aws:") || has_parameter(action, name) {
                parameters.add(name.clone(), Parameter::One(value.clone().into()));
            }
        }
        if has_parameter(action, ENCRYPTION_ALGORITHM)
            && let Some(algorithm) = key.spec.encryption_algorithms(key.usage).first()
        {
            parameters.add(ENCRYPTION_ALGORITHM, Parameter::One(algorithm.to_string().into()));
        }
        parameters.add_defaults_of(action.key_operation());
        parameters
    }
}

fn has_parameter(action: Action, name: &str) -> bool {
    condition_parameters(action.key_operation())
        .iter()
        .any(|(key, ..)| *key == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn variants_combine_each_value_with_the_required_ones() {
        let mut variants = Variants::default();
        for condition in [
            json!({"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}),
            json!({"StringEquals": {"kms:encryptioncontext:Team": ["a", "b"], "aws:RequestedRegion": "x"}}),
        ] {
            variants.add_statement(&json!({"Effect": "Deny", "Condition": condition}), None);
        }
        let expected = json!([
            {},
            {"aws:sourceip": "10.0.0.0"},
            {"aws:sourceip": "10.0.0.0", "kms:EncryptionContext:Team": "a"},
            {"aws:sourceip": "10.0.0.0", "kms:EncryptionContext:Team": "b"},
            {"kms:EncryptionContext:Team": "a"},
            {"kms:EncryptionContext:Team": "b"},
        ]);
        assert_eq!(json!(variants.finish()), expected);
    }
}
