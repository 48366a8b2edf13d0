//! A request for a session, and the parameters that its audit record lists.

use crate::Form;
use kms_authz::Caller;
use kms_domain::vocabulary::tags::Tags;
use kms_service::audit::AuditPayload;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};

/// The parameters of an STS request, with the session tags that come from the caller's credentials.
///
/// Those tags can grant permissions, so CloudTrail lists them among the request's parameters.
pub struct SessionRequest {
    /// The request's parameters.
    pub form: Form,
    /// The name of the member in `requestParameters`, and its tags.
    caller_tags: Option<(&'static str, Tags)>,
}

impl SessionRequest {
    /// Prepares the request of `operation` for its audit record.
    pub fn new(operation: &str, form: Form, caller: &Caller) -> Self {
        let caller_tags = match caller {
            Caller::WebIdentity(identity) => Some(("principalTags", identity.tags.clone())),
            Caller::Session(session) if operation == "AssumeRole" => {
                let mut tags = session.tags.clone();
                tags.retain(|key, _| session.inherited.tag_keys.contains(key));
                Some(("incomingTransitiveTags", tags))
            }
            _ => None,
        };
        let caller_tags = caller_tags.filter(|(_, tags)| !tags.is_empty());
        Self { form, caller_tags }
    }
}

impl AuditPayload for SessionRequest {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        let parameters = self.form.audit_json();
        let Some((name, tags)) = &self.caller_tags else {
            return parameters;
        };
        let json = parameters.as_ref().map_or("{}", |json| json.get());
        let mut members: Map<String, Value> = serde_json::from_str(json).ok()?;
        members.insert((*name).to_owned(), serde_json::json!(tags));
        to_raw_value(&members).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_authz::WebIdentity;
    use kms_domain::vocabulary::{IamId, IamKind};
    use std::sync::Arc;

    fn recorded_parameters(tags: Tags) -> String {
        let caller = Caller::WebIdentity(Arc::new(WebIdentity {
            provider: "arn:aws:iam::111122223333:oidc-provider/x".parse().unwrap(),
            provider_id: IamId::from_random(IamKind::Provider, [1; 17]),
            subject: "job".to_owned(),
            audience: "sts.amazonaws.com".to_owned(),
            session_name: None,
            tags,
            claims: Default::default(),
        }));
        let parameters = [("RoleSessionName", "s"), ("WebIdentityToken", "secret")];
        let form = Form::new(
            parameters
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        );
        let request = SessionRequest::new("AssumeRoleWithWebIdentity", form, &caller);
        request.audit_json().unwrap().get().to_owned()
    }

    #[test]
    fn token_tags_are_recorded_as_principal_tags() {
        let tags = [("Cost.Center".to_owned(), "7".to_owned())];
        assert_eq!(
            recorded_parameters(tags.into()),
            r#"{"principalTags":{"Cost.Center":"7"},"roleSessionName":"s"}"#
        );
        assert_eq!(recorded_parameters(Tags::new()), r#"{"roleSessionName":"s"}"#);
    }
}
