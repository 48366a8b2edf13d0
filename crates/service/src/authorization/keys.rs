//! Authorizes KMS operations on keys, aliases and grants.

use super::Authorizer;
use crate::change::AuthorizedChange;
use crate::stand_in::addressed_copy::{impose, manages_record, record_command};
use crate::stand_in::{
    check_has_grants, check_has_material, check_manageable, check_manager, check_shared, is_managed_here,
    local_reference,
};
use crate::validation::{KeyForms, key_reference};
use kms_authz::{Authorized, Resource, stand_in_serves};
use kms_domain::key_states::check_state;
use kms_domain::model::grant::Grant;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::proposal::RequestKey;
use kms_domain::vocabulary::{
    AliasName, EncryptionContext, GrantId, KeyArn, KeyId, KeyReference, MaterialId, RegionName,
};
use kms_domain::{Command, KmsError, Operation, Resolved, State};
use kms_platform::errors::OperationError;
use kms_policy::Document;

impl<'a> Authorizer<'a> {
    /// Returns an authorizer whose checks include this encryption context.
    pub fn with_encryption_context<'b>(&self, context: &'b EncryptionContext) -> Authorizer<'b>
    where
        'a: 'b,
    {
        Authorizer {
            encryption_context: Some(context),
            ..*self
        }
    }

    /// Whether the caller's account has ever had an adopted key here.
    pub fn has_adoptions(&self) -> bool {
        self.state.has_adoptions(self.call.account())
    }

    /// Whether this region has a copy of a protected key with this name.
    pub fn is_protected_key(&self, name: &KeyName) -> bool {
        self.state.key(name).is_some_and(|key| key.owner().is_some())
    }

    /// Whether reading through to the previous KMS of `region` is paused for the caller's whole account.
    pub fn is_reading_through_paused(&self, region: &RegionName) -> bool {
        self.state
            .account_paused_at(region, self.call.account())
            .is_some()
    }

    /// Whether two references resolve to the same existing key.
    pub fn is_same_key(&self, one: &KeyReference, other: &KeyReference) -> bool {
        let key = |reference: &KeyReference| {
            // A reference that comes from a ciphertext is already local.
            let local = self.localize(reference.clone()).ok();
            self.resolve(local.as_ref().unwrap_or(reference))
                .ok()
                .map(|found| found.name())
        };
        key(one).is_some_and(|one| key(other) == Some(one))
    }

    /// Returns a reference to the key with this id in any account, and whether the key is in the caller's
    /// account.
    pub fn key_with_id(&self, key_id: KeyId) -> (KeyReference, bool) {
        let own = KeyReference::KeyId(key_id);
        if self.resolve(&own).is_ok() {
            return (own, true);
        }

        let key = self.state.key_of_any_account(key_id);
        let arn = key.and_then(|key| self.state.key_arn(&key.name));
        let foreign = arn
            .map(KeyReference::KeyArn)
            .filter(|arn| self.resolve(arn).is_ok());
        (foreign.unwrap_or(own), false)
    }

    /// Whether one of `key_ids` is a key in the caller's account that has this material and allows the
    /// action.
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
        let Some(key_id) = found else {
            return false;
        };

        let authorized = self.reference(&KeyReference::KeyId(key_id));
        authorized.is_ok()
    }

    /// Whether the caller would be allowed to call PutKeyPolicy if the key had `policy`.
    pub(crate) fn could_put_policy(&self, on: &Resource, policy: &Document) -> bool {
        let authorizer = self.for_action(Operation::PutKeyPolicy);
        kms_authz::would_allow(self.state, &authorizer.request(on.clone(), None), policy)
    }

    /// Returns the addressed region, if this site creates and lists the caller's keys in its place.
    ///
    /// # Errors
    /// If the call is addressed to a region that this site does not manage for the caller's account.
    pub fn managed_region(&self) -> Result<Option<&'a RegionName>, OperationError> {
        match &self.context.addressed_region {
            Some(addressed) => check_manager(self.state, self.call, addressed).map(|()| Some(addressed)),
            None => Ok(None),
        }
    }

    /// Authorizes the action on a key that is about to be created.
    pub fn new_key(&self, name: KeyName) -> Result<Authorized, OperationError> {
        self.authorize(Resource::AbsentKey(name))
    }

    /// Authorizes the action on an alias itself, rather than on its key.
    pub fn alias(&self, alias: &AliasName) -> Result<Authorized, OperationError> {
        self.authorize(Resource::Alias(self.call.account(), alias.clone()))
    }

    /// Authorizes the action on the key that an alias currently points to, if any. Updating or deleting an
    /// alias needs permission on that key.
    pub fn key_of_alias(&self, alias: &AliasName) -> Result<Option<KeyName>, OperationError> {
        // A failover can leave an alias on two protected keys, which then both lose it.
        let mut protected = None;
        for key in self.protected_keys_named(alias) {
            protected = Some(self.reference(&KeyReference::KeyId(key.key_id))?.name());
        }
        if protected.is_some() {
            return Ok(protected);
        }

        let Ok(resolved) = self.resolve(&KeyReference::Alias(alias.clone())) else {
            return Ok(None);
        };
        Ok(Some(self.resolved(resolved, None)?.name()))
    }

    /// Authorizes the action on the key that an alias is to name.
    pub fn alias_target(
        &self,
        alias: &AliasName,
        (member, text): (&str, &str),
    ) -> Result<AuthorizedKey, OperationError> {
        let key = self.key(member, text, KeyForms::IdOrArn)?;

        if let Some(addressed) = &self.context.addressed_region
            && self
                .state
                .names_key_without_copy(addressed, self.call.account(), alias)
        {
            return Err(KmsError::AlreadyExists(format!(
                "{alias} names a key that exists only in {addressed}'s own site."
            ))
            .into());
        }

        // A stand-in stores the aliases of linked keys among its own, and those of protected keys apart from them.
        if key.row().owner().is_none() && !self.protected_keys_named(alias).is_empty() {
            return Err(KmsError::AlreadyExists(format!(
                "{alias} names a protected key. Delete it before you give its name to a multi-Region key."
            ))
            .into());
        }
        Ok(key)
    }

    /// The protected keys of the addressed region that have an alias.
    fn protected_keys_named(&self, alias: &AliasName) -> Vec<KeyName> {
        let Some(addressed) = &self.context.addressed_region else {
            return Vec::new();
        };
        let keys = self
            .state
            .protected_keys_named(addressed, self.call.account(), alias);
        keys.map(|key| key.name).collect()
    }

    /// Parses a key identifier, resolves it and authorizes the action on the key. `member` is the name of the
    /// request parameter, for error messages. An unauthorized caller cannot learn whether the key exists.
    pub fn key(&self, member: &str, text: &str, forms: KeyForms) -> Result<AuthorizedKey, OperationError> {
        let reference =
            key_reference(member, text, forms).map_err(|error| map_invalid_arn(self.call.action, error))?;
        self.reference(&self.localize(reference)?)
    }

    fn resolve(&self, reference: &KeyReference) -> Result<Resolved, KmsError> {
        self.state.resolve_for(
            self.call.account(),
            reference,
            self.context.addressed_region.as_ref(),
        )
    }

    /// Translates a caller's reference if this region stands in for another.
    fn localize(&self, reference: KeyReference) -> Result<KeyReference, KmsError> {
        match &self.context.addressed_region {
            Some(addressed) => local_reference(reference, addressed, &self.context.region),
            None => Ok(reference),
        }
    }

    /// Like [`Authorizer::key`], for a reference that is already parsed, such as the key in a ciphertext's
    /// header.
    pub fn reference(&self, reference: &KeyReference) -> Result<AuthorizedKey, OperationError> {
        match self.resolve(reference) {
            Ok(resolved) => self.resolved(resolved, None),
            Err(absent) => {
                // Authorize first, so that an unauthorized caller gets the same error whether or not the key
                // exists.
                self.authorize(self.absent(reference))
                    .inspect_err(|_| self.record_denial(None))?;
                Err(absent.into())
            }
        }
    }

    /// Authorizes CreateGrant on a key. The contents of the new grant, from `build_grant`, affect the
    /// decision.
    pub fn key_for_grant(
        &self,
        (member, text): (&str, &str),
        build_grant: impl Fn(&State, KeyName) -> Result<Grant, OperationError>,
    ) -> Result<AuthorizedKey, OperationError> {
        let reference = self.localize(key_reference(member, text, KeyForms::IdOrArn)?)?;
        match self.resolve(&reference) {
            Ok(resolved) => match build_grant(self.state, resolved.name()) {
                Ok(grant) => self.resolved(resolved, Some(&grant)),
                // Report an invalid grant only to a caller that may create grants.
                Err(refused) => self.resolved(resolved, None).and(Err(refused)),
            },
            Err(_) => self.reference(&reference),
        }
    }

    /// Authorizes RetireGrant for a grant, which an earlier attempt of `request` may already have deleted.
    pub fn grant_to_retire(
        &self,
        key: KeyName,
        id: &GrantId,
        request: &RequestKey,
    ) -> Result<Authorized, OperationError> {
        if let Some(Ok(_)) = self.state.cached_reply(self.call.principal(), request) {
            return self.authorize(Resource::RetiredGrant(key));
        }

        let arn = self
            .state
            .key_arn(&key)
            .ok_or_else(|| KmsError::Bootstrap("this region has not been bootstrapped".into()))?;
        let resolved = self.state.resolve_for(
            key.account,
            &KeyReference::KeyArn(arn),
            self.context.addressed_region.as_ref(),
        );
        match (resolved, self.state.grant(&key, id)) {
            (Ok(resolved), Some(grant)) => Ok(self.resolved(resolved, Some(grant))?.allowed),
            _ => {
                self.authorize(Resource::AbsentKey(key))?;
                Err(KmsError::NotFound(format!("Grant ID {id} not found")).into())
            }
        }
    }

    /// Tells a stand-in's routing whether the denial of `key` is final. One for another account's key never is, because
    /// it would then differ from that for a key that does not exist.
    fn record_denial(&self, key: Option<&Key>) {
        if let Some((routing, addressed)) = self
            .call
            .routing
            .as_ref()
            .zip(self.context.addressed_region.as_ref())
        {
            routing.record_denial(key.is_some_and(|key| {
                key.name.account == self.call.account() && is_managed_here(key, addressed)
            }));
        }
    }

    fn resolved(
        &self,
        mut resolved: Resolved,
        grant: Option<&Grant>,
    ) -> Result<AuthorizedKey, OperationError> {
        let allowed = self
            .authorize_with_grant(Resource::Key(resolved.clone()), grant)
            .inspect_err(|_| self.record_denial(Some(&resolved.key)))?;

        let mut addressed_arn = None;
        let mut changes_record = false;
        if let Some(addressed) = &self.context.addressed_region {
            check_shared(self.state, &resolved, addressed)?;

            let settings = self.state.peer_key(addressed, &resolved.name());
            changes_record = settings
                .as_ref()
                .is_some_and(|settings| manages_record(self.state, settings, &resolved, self.call.action));
            if !changes_record {
                check_manageable(&resolved, self.call.action)?;
            }
            check_has_grants(self.state, addressed, self.call.action)?;
            check_has_material(self.state, &resolved, addressed, self.call.action)?;

            if let Some(settings) = settings.filter(|_| changes_record || stand_in_serves(self.call.action)) {
                impose(&settings, &mut resolved, self.call.action, self.context.time)?;
            }
            addressed_arn = Some(Box::new(KeyArn {
                region: addressed.clone(),
                ..resolved.arn
            }));
        }

        if let Some(routing) = self.call.routing.as_ref().filter(|_| !changes_record) {
            routing.record_key(self.call, &resolved.key);
        }
        Ok(AuthorizedKey {
            allowed,
            addressed_arn,
            changes_record,
            operation: self.call.action,
            resolved,
        })
    }
}

/// Converts InvalidArnException to NotFoundException for operations whose AWS service model does not list the
/// former.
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

/// A key on which the caller is authorized to perform one operation. Only [`Authorizer`] can create one.
#[derive(Debug)]
pub struct AuthorizedKey {
    allowed: Authorized,
    operation: Operation,
    resolved: Resolved,
    addressed_arn: Option<Box<KeyArn>>,
    /// Whether a change applies to the record of the addressed region's copy, and not to this region's copy.
    changes_record: bool,
}

impl AuthorizedKey {
    /// The key's account and id.
    pub fn name(&self) -> KeyName {
        self.resolved.name()
    }

    /// The key as an authorization resource.
    pub fn resource(&self) -> Resource {
        Resource::Key(self.resolved.clone())
    }

    /// The key's ARN for responses. At a stand-in it names the addressed region, because the Encryption SDK
    /// stores it in messages and compares it later.
    pub fn arn(&self) -> &KeyArn {
        self.addressed_arn.as_deref().unwrap_or(&self.resolved.arn)
    }

    /// The ARN of this region's copy of the key.
    pub fn local_arn(&self) -> &KeyArn {
        &self.resolved.arn
    }

    /// The key's row. At a stand-in, it may have the settings of the addressed region's copy.
    pub fn row(&self) -> &Key {
        &self.resolved.key
    }

    /// The authorized operation.
    pub fn operation(&self) -> Operation {
        self.operation
    }

    /// The state that the key was read from.
    pub fn state(&self) -> &State {
        self.allowed.state()
    }

    /// Checks that the key state allows the operation.
    pub fn check_state(&self) -> Result<(), KmsError> {
        check_state(self.state(), self.row(), self.operation, &self.resolved.arn)
    }

    /// Builds a change that carries `command` and the guard of this authorization.
    pub fn to_change(&self, command: Command) -> AuthorizedChange {
        let command = if self.changes_record {
            record_command(command, self.local_arn(), self.arn())
        } else {
            command
        };
        AuthorizedChange::new(&self.allowed, command)
    }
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
