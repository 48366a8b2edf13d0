//! The only path from a call to the state. Each method returns data together with proof that the caller may
//! access it.

mod keys;

pub use keys::AuthorizedKey;

use crate::CallAction;
use crate::call::Call;
use kms_authz::{Action, Authorized, Caller, Context, Denied, Parameters, Reason, Request, Resource};
use kms_domain::model::grant::Grant;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AccountId, EncryptionContext, KeyId, KeyReference, KmipScope, RegionName};
use kms_domain::{KmsError, Operation, State};
use kms_platform::errors::{Cause, OperationError};
use std::sync::Arc;

/// Authorizes one call against one snapshot of the state. It yields the state only through the
/// proof that an authorization method returns:
///
/// ```
/// # use {kms_platform::errors::OperationError, kms_service::{Call, Service}};
/// async fn keys(service: &Service, call: &Call) -> Result<usize, OperationError> {
///     service.read(call, |authorizer| Ok(authorizer.account()?.state().key_count())).await
/// }
/// ```
///
/// An operation that skips authorization does not compile:
///
/// ```compile_fail,E0616
/// # use {kms_platform::errors::OperationError, kms_service::{Call, Service}};
/// async fn keys(service: &Service, call: &Call) -> Result<usize, OperationError> {
///     service.read(call, |authorizer| Ok(authorizer.state.key_count())).await
/// }
/// ```
pub struct Authorizer<'a, A = Operation> {
    call: &'a Call<A>,
    context: &'a Context,
    state: &'a Arc<State>,
    action: Action,
    encryption_context: Option<&'a EncryptionContext>,
    tags: Option<&'a Tags>,
    parameters: &'a Parameters,
}

impl<'a, A: CallAction> Authorizer<'a, A> {
    /// Creates an authorizer for code that already has the state. Operations receive theirs from the service.
    pub fn new(call: &'a Call<A>, state: &'a Arc<State>) -> Self {
        Self {
            call,
            context: &call.context,
            state,
            action: call.action.into(),
            encryption_context: None,
            tags: None,
            parameters: &call.parameters,
        }
    }

    /// The call that is being decided.
    pub fn call(&self) -> &'a Call<A> {
        self.call
    }

    /// Authorizes access to the caller's own identity, which every valid caller has.
    pub fn caller(&self) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Caller)
    }

    /// Returns an authorizer whose checks include the tags that the request would set.
    pub fn with_tags<'b>(&self, tags: &'b Tags) -> Authorizer<'b, A>
    where
        'a: 'b,
    {
        Authorizer {
            tags: Some(tags),
            ..*self
        }
    }

    /// Returns an authorizer for another action, for operations that need several permissions.
    pub fn for_action(&self, action: impl Into<Action>) -> Self {
        Authorizer {
            action: action.into(),
            ..*self
        }
    }

    /// Returns an authorizer whose checks use these condition key values instead of the call's.
    pub fn with_parameters<'b>(&self, parameters: &'b Parameters) -> Authorizer<'b, A>
    where
        'a: 'b,
    {
        Authorizer { parameters, ..*self }
    }

    /// Returns an authorizer whose checks use another caller or region, as given by `context`.
    pub fn with_call_context<'b>(&self, context: &'b Context) -> Authorizer<'b, A>
    where
        'a: 'b,
    {
        Authorizer { context, ..*self }
    }

    /// Authorizes the action on the caller's own account.
    pub fn account(&self) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Account(self.call.account()))
    }

    /// Authorizes the action on a KMIP object of the caller's account, or without an id on its scope.
    pub fn kmip(&self, scope: &KmipScope, id: Option<KeyId>) -> Result<Authorized, OperationError> {
        // A fenced region may not know the caller yet, and a denial would look permanent.
        self.state.check_fence()?;
        self.authorize(Resource::Kmip(self.call.account(), scope.clone(), id))
    }

    /// Returns the paired regions in which [`Authorizer::kmip`] would succeed. They have the same users and policies.
    pub fn kmip_regions(&self, scope: &KmipScope, id: Option<KeyId>) -> Vec<RegionName> {
        let is_allowed = |region: &RegionName| {
            let context = Context {
                region: region.clone(),
                ..self.context.clone()
            };
            let resource = Resource::Kmip(self.call.account(), scope.clone(), id);
            kms_authz::authorize(
                self.state,
                self.with_call_context(&context).request(resource, None),
            )
            .is_ok()
        };

        self.state
            .sites()
            .map(|peer| peer.name.clone())
            .filter(is_allowed)
            .collect()
    }

    /// Authorizes administration of this region.
    pub fn region(&self) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Region)
    }

    /// Authorizes the action on the IAM resource whose ARN `arn` computes. The resource need not exist.
    pub fn iam(
        &self,
        account: AccountId,
        arn: impl FnOnce(&State) -> String,
    ) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Iam(account, arn(self.state)))
    }

    /// Authorizes assuming a role, which its trust policy must allow. A missing role is denied like a
    /// forbidden one.
    pub fn role(&self, arn: &str) -> Result<Authorized, OperationError> {
        let account = arn.split(':').nth(4).and_then(|account| account.parse().ok());
        let account = account.unwrap_or(self.call.account());
        self.authorize(Resource::Role(account, arn.to_owned()))
    }

    /// Resolves a key for a policy simulation or check. This requires `kms:GetKeyPolicy`, because the result
    /// reveals the key's policy.
    pub fn key_to_explain(&self, reference: &KeyReference) -> Result<Resource, OperationError> {
        let found = self
            .state
            .resolve(self.call.account(), reference)
            .map(|resolved| Resource::Key(resolved.for_scan()));
        let resource = found.clone().unwrap_or_else(|_| self.absent(reference));
        self.for_action(Operation::GetKeyPolicy).authorize(resource)?;
        Ok(found?)
    }

    fn absent(&self, reference: &KeyReference) -> Resource {
        let account = self.call.account();
        let (account, key_id) = match reference {
            KeyReference::KeyId(key_id) => (account, *key_id),
            KeyReference::KeyArn(arn) => (arn.account, arn.key_id),
            KeyReference::Alias(alias) => return Resource::Alias(account, alias.clone()),
            KeyReference::AliasArn(arn) => return Resource::Alias(arn.account, arn.alias.clone()),
        };
        Resource::AbsentKey(KeyName { account, key_id })
    }

    fn authorize(&self, resource: Resource) -> Result<Authorized, OperationError> {
        self.authorize_with_grant(resource, None)
    }

    fn authorize_with_grant(
        &self,
        resource: Resource,
        grant: Option<&Grant>,
    ) -> Result<Authorized, OperationError> {
        // Its listings would be incomplete, and existing keys would seem to be missing.
        if matches!(self.action, Action::Kms(_)) && self.state.is_awaiting_its_keys() {
            self.state.check_fence()?;
        }

        // This credential may be among the missing revocations. Operators revoke with their certificates.
        let has_certificate = matches!(
            self.context.caller,
            Caller::Administrator(_) | Caller::Operator(_)
        );
        if !has_certificate && self.state.lacks_revocations() {
            self.state.check_fence()?;
        }

        let decided = kms_authz::authorize(self.state, self.request(resource, grant));
        self.call
            .record_ruling(decided.as_ref().map_or_else(Denied::ruling, Authorized::ruling));

        decided.map_err(|denied| match denied.ruling().denial() {
            Some((_, Reason::NotAllowedForGuest)) => {
                OperationError::Caused(denied.into(), Cause::GuestSession)
            }
            _ => KmsError::from(denied).into(),
        })
    }

    fn request<'r>(&'r self, resource: Resource, grant: Option<&'r Grant>) -> Request<'r> {
        Request {
            context: self.context,
            action: self.action,
            resources: vec![resource],
            encryption_context: self.encryption_context,
            tags: self.tags,
            parameters: self.parameters,
            grant,
        }
    }
}

/// Returns this region's name, or an error if the region has not been bootstrapped.
pub fn region_of(state: &State) -> Result<&RegionName, OperationError> {
    let region = state.region().ok_or_else(|| {
        OperationError::Unavailable(
            "this region has not been bootstrapped: run `kmsctl region bootstrap`".into(),
        )
    })?;
    Ok(&region.name)
}
