//! Callers authenticated by an OpenID Connect provider. They can only assume roles whose trust policies allow
//! them.

use crate::{Federated, Parameter};
use kms_domain::vocabulary::{IamId, Principal};
use std::collections::BTreeMap;

/// A caller that presented a provider's token. Created only after the token's signature has been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebIdentity {
    /// The provider: `arn:aws:iam::ACCOUNT:oidc-provider/ADDRESS`.
    pub provider: Principal,
    /// The provider's unique id.
    pub provider_id: IamId,
    /// The token's `sub` claim.
    pub subject: String,
    /// The token's `aud` claim: the client that the token was issued for.
    pub audience: String,
    /// The name that the token prescribes for the session.
    pub session_name: Option<String>,
    /// The session tags that the token supplies.
    pub tags: BTreeMap<String, String>,
    /// The token's claims, by lower-case condition key such as `ADDRESS:sub`.
    pub claims: BTreeMap<String, Parameter>,
}

impl WebIdentity {
    /// The claims that remain available in a session started by this identity.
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
