//! The one way from a call to the state: what is there is shown with the proof that the caller may know or use it.

use super::call::Call;
use super::change::Decided;
use super::validation::{KeyForms, key_reference};
use crate::errors::OperationError;
use kms_authz::{Action, Authorized, Context, Denied, Parameters, Request, Resource};
use kms_domain::grant::Grant;
use kms_domain::key::{Key, KeyName};
use kms_domain::key_states::check_state;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{
    AccountId, AliasName, EncryptionContext, GrantId, KeyArn, KeyId, KeyReference, MaterialId, RegionName,
};
use kms_domain::{Command, KmsError, Operation, Resolved, State};
use kms_policy::Document;
use std::sync::Arc;

/// A call that stands before one copy of the state. It sees nothing of it but by asking for the right to something:
///
/// ```
/// # use kms_server::{errors::OperationError, service::{Call, Service}};
/// async fn keys(service: &Service, call: &Call) -> Result<usize, OperationError> {
///     service.look(call, |asked| Ok(asked.account()?.state().key_count())).await
/// }
/// ```
///
/// An operation that forgets to ask does not compile:
///
/// ```compile_fail,E0616
/// # use kms_server::{errors::OperationError, service::{Call, Service}};
/// async fn keys(service: &Service, call: &Call) -> Result<usize, OperationError> {
///     service.look(call, |asked| Ok(asked.state.key_count())).await
/// }
/// ```
pub struct Asked<'a, A = Operation> {
    call: &'a Call<A>,
    context: &'a Context,
    state: &'a Arc<State>,
    action: Action,
    encryption_context: Option<&'a EncryptionContext>,
    tags: Option<&'a Tags>,
    parameters: &'a Parameters,
}

impl<'a, A: Copy + Into<Action>> Asked<'a, A> {
    pub(crate) fn new(call: &'a Call<A>, state: &'a Arc<State>) -> Self {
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

    /// The right to know who one is, which everybody has.
    pub fn caller(&self) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Caller)
    }

    /// The same call, with the tags that it would set.
    pub fn with_tags<'b>(&self, tags: &'b Tags) -> Asked<'b, A>
    where
        'a: 'b,
    {
        Asked {
            tags: Some(tags),
            ..*self
        }
    }

    /// The same call, asking for the right to one of several things that it does.
    pub fn to(&self, action: impl Into<Action>) -> Self {
        Asked {
            action: action.into(),
            ..*self
        }
    }

    /// The same call, with what conditions may read of it beside its members.
    pub fn with_parameters<'b>(&self, parameters: &'b Parameters) -> Asked<'b, A>
    where
        'a: 'b,
    {
        Asked { parameters, ..*self }
    }

    /// The same call, as if it came under other circumstances.
    pub fn under<'b>(&self, context: &'b Context) -> Asked<'b, A>
    where
        'a: 'b,
    {
        Asked { context, ..*self }
    }

    /// The right to the operation in the caller's own account.
    pub fn account(&self) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Account(self.call.account()))
    }

    /// The right to run this region.
    pub fn region(&self) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Region)
    }

    /// The right to something of IAM, there or not, by its ARN.
    pub fn iam(
        &self,
        account: AccountId,
        arn: impl FnOnce(&State) -> String,
    ) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Iam(account, arn(self.state)))
    }

    /// The right to assume a role, there or not: its own policy has to consent.
    pub fn role(&self, arn: &str) -> Result<Authorized, OperationError> {
        let account = arn.split(':').nth(4).and_then(|account| account.parse().ok());
        let account = account.unwrap_or(self.call.account());
        self.authorize(Resource::Role(account, arn.to_owned()))
    }

    /// The right to read the policy of a key, for a call that tells what it comes to.
    pub fn key_to_explain(&self, reference: &KeyReference) -> Result<Resource, OperationError> {
        let found = self
            .state
            .resolve(self.call.account(), reference)
            .map(Resource::Key);
        let resource = found.clone().unwrap_or_else(|_| self.absent(reference));
        self.to(Operation::GetKeyPolicy).authorize(resource)?;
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
        let decided = kms_authz::authorize(self.state, self.request(resource, grant));
        self.call
            .record_ruling(decided.as_ref().map_or_else(Denied::ruling, Authorized::ruling));
        decided.map_err(|denied| KmsError::from(denied).into())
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

impl<'a> Asked<'a> {
    /// The same call, with the encryption context that it gives for what is asked next.
    pub fn with_encryption_context<'b>(&self, context: &'b EncryptionContext) -> Asked<'b>
    where
        'a: 'b,
    {
        Asked {
            encryption_context: Some(context),
            ..*self
        }
    }

    /// Whether two references mean one key. What is not there is no other's key.
    pub fn is_same_key(&self, one: &KeyReference, other: &KeyReference) -> bool {
        let key = |reference| {
            self.state
                .resolve(self.call.account(), reference)
                .ok()
                .map(|found| found.name())
        };
        key(one).is_some_and(|one| key(other) == Some(one))
    }

    /// How to name the key with this id, and whether it is the caller's account's.
    pub fn key_with_id(&self, key_id: KeyId) -> (KeyReference, bool) {
        let own = KeyReference::KeyId(key_id);
        if self.state.resolve(self.call.account(), &own).is_ok() {
            return (own, true);
        }
        let key = self.state.key_of_any_account(key_id);
        let arn = key.and_then(|key| self.state.key_arn(&key.name));
        (arn.map_or(own, KeyReference::KeyArn), false)
    }

    /// Whether one of these keys is in the caller's account, has this material, and allows the operation.
    pub fn may_use_key_with_material(
        &self,
        mut key_ids: impl Iterator<Item = KeyId>,
        material: &MaterialId,
    ) -> bool {
        let account = self.call.account();
        let found = key_ids.find(|&key_id| {
            self.state
                .material(&KeyName { account, key_id }, material)
                .is_some()
        });
        found.is_some_and(|key_id| self.reference(&KeyReference::KeyId(key_id)).is_ok())
    }

    /// Whether the caller could put another policy on a key that had this one.
    pub(super) fn could_put_policy(&self, on: &Resource, policy: &Document) -> bool {
        let authorizer = self.to(Operation::PutKeyPolicy);
        kms_authz::would_allow(self.state, &authorizer.request(on.clone(), None), policy)
    }

    /// The right to the operation on a key that is to be made.
    pub fn new_key(&self, name: KeyName) -> Result<Authorized, OperationError> {
        self.authorize(Resource::AbsentKey(name))
    }

    /// The right to the operation on an alias as such.
    pub fn alias(&self, alias: &AliasName) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Alias(self.call.account(), alias.clone()))
    }

    /// The right to the operation on the key that an alias names now, if there is one: moving a name takes it from that key.
    pub fn key_of_alias(&self, alias: &AliasName) -> Result<(), OperationError> {
        let found = self
            .state
            .resolve(self.call.account(), &KeyReference::Alias(alias.clone()));
        found.map_or(Ok(()), |resolved| self.resolved(resolved, None).map(drop))
    }

    /// The key that a parameter names, if the caller may do this to it. Parses, resolves and authorizes in such an order that
    /// a caller who may not know learns nothing of what exists.
    pub fn key(&self, member: &str, text: &str, forms: KeyForms) -> Result<AuthorizedKey, OperationError> {
        let reference =
            key_reference(member, text, forms).map_err(|error| map_invalid_arn(self.call.action, error))?;
        self.reference(&reference)
    }

    /// [`Asked::key`] for a reference that is parsed already, such as the key that a ciphertext names.
    pub fn reference(&self, reference: &KeyReference) -> Result<AuthorizedKey, OperationError> {
        match self.state.resolve(self.call.account(), reference) {
            Ok(resolved) => self.resolved(resolved, None),
            Err(absent) => {
                // Whoever may not use what is there is told the same when nothing is there.
                self.authorize(self.absent(reference))?;
                Err(absent.into())
            }
        }
    }

    /// The key on which a grant is to be made. What the grant says counts for the right to make it.
    pub fn key_for_grant(
        &self,
        (member, text): (&str, &str),
        build_grant: impl Fn(&State, KeyName) -> Result<Grant, OperationError>,
    ) -> Result<AuthorizedKey, OperationError> {
        let reference = key_reference(member, text, KeyForms::IdOrArn)?;
        match self.state.resolve(self.call.account(), &reference) {
            Ok(resolved) => match build_grant(self.state, resolved.name()) {
                Ok(grant) => self.resolved(resolved, Some(&grant)),
                // Whoever has no right to make one hears nothing else.
                Err(refused) => self.resolved(resolved, None).and(Err(refused)),
            },
            Err(_) => self.reference(&reference),
        }
    }

    /// The key whose grant is to be ended by those for whom it was.
    pub fn key_of_grant(&self, key: KeyName, id: &GrantId) -> Result<AuthorizedKey, OperationError> {
        let arn = self
            .state
            .key_arn(&key)
            .ok_or_else(|| KmsError::Bootstrap("this region has not been bootstrapped".into()))?;
        let resolved = self.state.resolve(key.account, &KeyReference::KeyArn(arn));
        match (resolved, self.state.grant(&key, id)) {
            (Ok(resolved), Some(grant)) => self.resolved(resolved, Some(grant)),
            _ => {
                self.authorize(Resource::AbsentKey(key))?;
                Err(KmsError::NotFound(format!("Grant ID {id} not found")).into())
            }
        }
    }

    fn resolved(&self, resolved: Resolved, grant: Option<&Grant>) -> Result<AuthorizedKey, OperationError> {
        Ok(AuthorizedKey {
            allowed: self.authorize_with_grant(Resource::Key(resolved.clone()), grant)?,
            operation: self.call.action,
            resolved,
        })
    }
}

/// The service model lists InvalidArnException for most operations only; to the others an ARN that cannot be read names
/// nothing.
fn map_invalid_arn(operation: Operation, error: OperationError) -> OperationError {
    let without_invalid_arn = matches!(
        operation,
        Operation::CreateAlias
            | Operation::UpdateAlias
            | Operation::Encrypt
            | Operation::Decrypt
            | Operation::ReEncrypt
            | Operation::GenerateDataKey
            | Operation::GenerateDataKeyWithoutPlaintext
            | Operation::GenerateDataKeyPair
            | Operation::GenerateDataKeyPairWithoutPlaintext
            | Operation::Sign
            | Operation::Verify
            | Operation::GenerateMac
            | Operation::VerifyMac
            | Operation::DeriveSharedSecret
            | Operation::Encapsulate
            | Operation::Decapsulate
    );
    match error {
        OperationError::Kms(KmsError::InvalidArn(arn)) if without_invalid_arn => {
            KmsError::ArnNotFound(arn).into()
        }
        other => other,
    }
}

/// A key that the caller may do one operation to. Only [`Asked`] makes one.
#[derive(Debug)]
pub struct AuthorizedKey {
    allowed: Authorized,
    operation: Operation,
    resolved: Resolved,
}

impl AuthorizedKey {
    /// The key's name in this region.
    pub fn name(&self) -> KeyName {
        self.resolved.name()
    }

    /// It, as a decision is asked for.
    pub fn resource(&self) -> Resource {
        Resource::Key(self.resolved.clone())
    }

    /// Its ARN, for answers.
    pub fn arn(&self) -> &KeyArn {
        &self.resolved.arn
    }

    /// Its row.
    pub fn row(&self) -> &Key {
        &self.resolved.key
    }

    /// The operation that the caller may do to it.
    pub fn operation(&self) -> Operation {
        self.operation
    }

    /// The state in which it was found.
    pub fn state(&self) -> &State {
        self.allowed.state()
    }

    /// Whether its state allows the operation.
    pub fn check_state(&self) -> Result<(), KmsError> {
        check_state(self.row(), self.operation, self.arn())
    }

    /// What the operation comes to.
    pub fn decided(&self, command: Command) -> Decided {
        Decided::new(&self.allowed, command)
    }
}

/// This region, or the refusal before bootstrap.
pub fn region_of(state: &State) -> Result<&RegionName, OperationError> {
    let region = state.region().ok_or_else(|| {
        OperationError::Unavailable(
            "this region has not been bootstrapped: run `kmsctl region bootstrap`".into(),
        )
    })?;
    Ok(&region.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_arn_maps_to_the_exception_in_the_service_model() {
        let refused =
            |operation| map_invalid_arn(operation, KmsError::InvalidArn("arn:".into()).into()).exception();
        assert_eq!(refused(Operation::DescribeKey), "InvalidArnException");
        assert_eq!(refused(Operation::Encrypt), "NotFoundException");
        let other = OperationError::from(KmsError::InvalidKeyId("x".into()));
        assert_eq!(map_invalid_arn(Operation::Encrypt, other.clone()), other);
    }
}
