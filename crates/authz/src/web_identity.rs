//! Somebody for whom a provider of web identities vouches. All that it can do is to assume a role whose trust policy lets it.

use crate::{Federated, Parameter};
use kms_domain::vocabulary::{IamId, Principal};
use std::collections::BTreeMap;

/// Who shows a token of a provider. Made only of one whose signature held.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebIdentity {
    /// The provider: `arn:aws:iam::ACCOUNT:oidc-provider/ADDRESS`.
    pub provider: Principal,
    /// The provider's unique id.
    pub provider_id: IamId,
    /// Whom the provider means.
    pub subject: String,
    /// The client of the provider for whom the token is meant.
    pub audience: String,
    /// Tags that the token gives the session which it begins.
    pub tags: BTreeMap<String, String>,
    /// What the token claims, by the names of condition keys in lower case: `ADDRESS:sub`.
    pub claims: BTreeMap<String, Parameter>,
}

impl WebIdentity {
    /// What a session that it begins knows of it.
    pub fn federated(&self) -> Federated {
        let provider = self.provider.arn();
        let (_, address) = provider.split_once("oidc-provider/").unwrap_or_default();
        let methods = match self.claims.get(&format!("{}:amr", address.to_lowercase())) {
            Some(Parameter::One(method)) => vec![method.to_string()],
            Some(Parameter::Many(methods)) => methods.clone(),
            None => Vec::new(),
        };
        Federated {
            provider: provider.to_owned(),
            subject: self.subject.clone(),
            audience: self.audience.clone(),
            methods,
        }
    }
}
