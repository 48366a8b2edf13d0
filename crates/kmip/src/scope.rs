//! The objects that one client can reach.

use crate::{Failure, Reason, Request};
use kms_domain::State;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::kmip::{KmipLabel, KmipObject};
use kms_domain::model::kmip_regions::AccountScope;
use kms_domain::vocabulary::{AccountId, KeyId, KmipOperation, KmipScope, Timestamp};

/// One scope in one view of the state.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The state on which the request was authorized.
    pub state: &'a State,
    /// The client's account.
    pub account: AccountId,
    /// The client's scope.
    pub name: &'a KmipScope,
    /// The time of the request.
    pub now: Timestamp,
}

impl<'a> Scope<'a> {
    /// Returns an object in any state. KMS keys and the objects of other scopes look like unused ids.
    pub fn find(&self, key_id: KeyId) -> Option<(&'a Key, &'a KmipObject)> {
        self.state
            .kmip_object(&KeyName {
                account: self.account,
                key_id,
            })
            .filter(|(_, object)| object.scope == *self.name)
    }

    /// Returns the object with this id, or else with this imported identifier.
    pub fn resolve(&self, identifier: &str) -> Option<(&'a Key, &'a KmipObject)> {
        identifier.parse().ok().and_then(|id| self.find(id)).or_else(|| {
            self.with_label(KmipLabel::Identifier(identifier.to_owned()))
                .min_by_key(|(_, object)| object.is_destroyed())
        })
    }

    /// Returns the object that a request names, in any state.
    pub fn target(&self, request: &Request) -> Option<(&'a Key, &'a KmipObject)> {
        self.resolve(request.id.as_ref()?)
    }

    /// Returns the objects that have a label, oldest first.
    pub fn with_label(&self, label: KmipLabel) -> impl Iterator<Item = (&'a Key, &'a KmipObject)> + use<'a> {
        self.state.kmip_objects_in(self.account, self.name, Some(label))
    }

    /// The account and the name together.
    pub fn qualified_name(&self) -> AccountScope {
        AccountScope {
            account: self.account,
            scope: self.name.clone(),
        }
    }

    /// Returns the object of a request, if the operation may use it.
    pub(crate) fn object(&self, request: &Request) -> Result<(&'a Key, &'a KmipObject), Failure> {
        if request.id.is_none() {
            return Err(Reason::MissingData
                .because("the request has no Unique Identifier, and the ID placeholder is empty"));
        }
        let (key, object) = self.target(request).ok_or_else(|| {
            Reason::ItemNotFound.because(format!("scope {} has no object with this identifier", self.name))
        })?;
        if !object.is_destroyed() {
            self.check_available(key)?;
        } else if !matches!(
            request.operation,
            KmipOperation::GetAttributes | KmipOperation::GetAttributeList
        ) {
            return Err(Reason::ItemNotFound.because(format!(
                "object {} is destroyed; an operator can still recover it",
                key.name.key_id
            )));
        }

        // A client can still inspect a disabled object, and destroy it again.
        let is_allowed_while_disabled = matches!(
            request.operation,
            KmipOperation::GetAttributes
                | KmipOperation::GetAttributeList
                | KmipOperation::Revoke
                | KmipOperation::Destroy
        );
        if key.is_disabled_kmip_object() && !is_allowed_while_disabled {
            return Err(Reason::PermissionDenied.because(format!(
                "object {} is disabled, because it was destroyed before a restore; an operator can recover it",
                key.name.key_id
            )));
        }
        Ok((key, object))
    }

    /// Fails in a fenced region, whose state may lack objects.
    pub(crate) fn check_fence(&self) -> Result<(), Failure> {
        self.state
            .check_fence()
            .map_err(|fenced| Reason::GeneralFailure.because(fenced.to_string()))
    }

    /// Fails if an object exists, but this region must not serve it.
    pub(crate) fn check_available(&self, key: &Key) -> Result<(), Failure> {
        let problem = if self.state.is_kmip_object_pending(key) {
            "has not reached another region or the backup store yet; try again"
        } else if key.deletion.is_some() {
            "is being removed from this region; use another region"
        } else {
            return Ok(());
        };
        Err(Reason::GeneralFailure.because(format!("object {} {problem}", key.name.key_id)))
    }
}
