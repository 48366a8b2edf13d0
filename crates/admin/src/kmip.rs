//! The calls that create, recover and move KMIP objects.

mod clients;
mod listing;

pub use listing::kmip_problems;

use crate::call::{AdminCall, QUORUM_TIMEOUT};
use crate::identities::parse_field;
use kms_domain::model::identity::AccountStatus;
use kms_domain::model::key::KeyName;
use kms_domain::model::kmip::{ChangeKmipObject, KmipObject, ReplicateKmipObject};
use kms_domain::vocabulary::{
    AccountId, Incarnation, KeyId, KmipObjectType, KmipOperation, KmipScope, KmipState, RegionName, Timestamp,
};
use kms_domain::{Command, KmsError, State};
use kms_kmip::ttlv::Value;
use kms_kmip::{Failure, NewObject, Request, Version, requests, tag};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use listing::find;

impl AdminCall {
    pub(crate) async fn create_kmip_object(
        &self,
        request: v1::CreateKmipObjectRequest,
    ) -> Result<v1::CreateKmipObjectResponse, OperationError> {
        let scope: KmipScope = parse_field("scope", &request.scope)?;
        if request.name.is_empty() {
            return Err(KmsError::Validation("name: must not be empty".into()).into());
        }

        let view = self.view().await?;
        let name = KeyName {
            account: active_account(&view.state, request.account_id.as_deref())?,
            key_id: KeyId::multi_region(self.keyring.random_bytes()),
        };
        let replicas = self.kmip_replicas(&view.state, &request.regions)?;
        let new = self
            .new_kmip_key(&scope, &request)
            .map_err(|failure| KmsError::Validation(failure.message))?;

        let creation = Box::pin(
            self.service
                .create_kmip_object(&*self.call, name, &new, |authorizer| {
                    Ok((authorizer.region()?, replicas.clone()))
                }),
        );
        // The deadline of an admin call would outlast the reservation of the name.
        let created = tokio::time::timeout(QUORUM_TIMEOUT, creation)
            .await
            .map_err(|_| {
                OperationError::Unconfirmed(
                    "the object was not confirmed in time; see `kmsctl kmip list`".into(),
                )
            })??;

        let object = self.current_kmip_object(created)?;
        // The service recognizes a repeated request by its id alone.
        if object.scope != request.scope || !object.names.contains(&request.name) {
            return Err(
                KmsError::Validation("the request id has already created another object".into()).into(),
            );
        }
        Ok(v1::CreateKmipObjectResponse { object: Some(object) })
    }

    /// Generates the key through a Create request, so that it is like one that a client has created.
    fn new_kmip_key(
        &self,
        scope: &KmipScope,
        request: &v1::CreateKmipObjectRequest,
    ) -> Result<NewObject, Failure> {
        let now = self.clock.now();
        let activation = Value::DateTime(crate::convert::time(now).seconds);
        let attributes = [
            requests::name(&request.name),
            requests::attribute("Activation Date", activation),
        ];
        let create = Request {
            operation: KmipOperation::Create,
            version: Version(4),
            id: None,
            response_bytes_max: usize::MAX,
            payload: requests::create(request.bits, &attributes)
                .field(tag::REQUEST_PAYLOAD)?
                .clone(),
        };
        self.keyring
            .with_rng(|rng| NewObject::from_request(&create, scope, now, rng))
    }

    fn kmip_replicas(&self, state: &State, regions: &[String]) -> Result<Vec<RegionName>, OperationError> {
        if regions.is_empty() {
            return Ok(state.sites().map(|peer| peer.name.clone()).collect());
        }
        let own = self.config.region.as_str();
        if !regions.iter().any(|region| region == own) {
            return Err(KmsError::Validation(format!("regions: must include this region, {own}")).into());
        }
        let mut replicas = Vec::new();
        for text in regions.iter().filter(|region| *region != own) {
            let region: RegionName = parse_field("regions", text)?;
            state.check_not_witness(&region)?;
            if state.peer(&region).is_none() {
                return Err(KmsError::RegionNotPaired(region).into());
            }
            if state.generation() > 0 && !state.is_member(&region) {
                return Err(KmsError::Validation(format!("regions: {region} is not in the council")).into());
            }
            replicas.push(region);
        }
        Ok(replicas)
    }

    pub(crate) async fn recover_kmip_object(
        &self,
        request: v1::RecoverKmipObjectRequest,
    ) -> Result<v1::RecoverKmipObjectResponse, OperationError> {
        let view = self.view().await?;
        let key = find(&view.state, &request.id)?;
        let mut dropped_names = self.current_kmip_object(key)?.names;
        if request.activate {
            // Fail before anything has changed, if the object cannot be activated.
            reactivation(&view.state, key, self.clock.now())?;
        }

        let is_recoverable = view.state.key(&key).is_some_and(|key| {
            key.deletion.is_some()
                || key.is_disabled_kmip_object()
                || (!key.is_replica() && key.reported_kmip_state().is_some())
        });
        if !request.activate || is_recoverable {
            let changed = self.command(&request, Command::RecoverKmipObject(key)).await?;
            self.service
                .confirm_kmip_change(&*self.call, key, &changed)
                .await?;
        }

        if request.activate {
            let changed = self
                .step(|allowed| {
                    Ok(AuthorizedChange::new(
                        allowed,
                        reactivation(allowed.state(), key, self.clock.now())?,
                    ))
                })
                .await?;
            self.service
                .confirm_kmip_change(&*self.call, key, &changed)
                .await?;
        }

        let object = self.current_kmip_object(key)?;
        dropped_names.retain(|name| !object.names.contains(name));
        Ok(v1::RecoverKmipObjectResponse {
            object: Some(object),
            dropped_names,
        })
    }

    pub(crate) async fn replicate_kmip_object(
        &self,
        request: v1::ReplicateKmipObjectRequest,
    ) -> Result<v1::ReplicateKmipObjectResponse, OperationError> {
        let key = find(&self.view().await?.state, &request.id)?;
        let command = ReplicateKmipObject {
            key,
            region: parse_field("region", &request.region)?,
            incarnation: Incarnation(self.keyring.random_bytes()),
        };
        self.command(&request, Command::ReplicateKmipObject(command))
            .await?;
        Ok(v1::ReplicateKmipObjectResponse {
            object: Some(self.current_kmip_object(key)?),
        })
    }

    pub(crate) async fn promote_kmip_object(
        &self,
        request: v1::PromoteKmipObjectRequest,
    ) -> Result<v1::PromoteKmipObjectResponse, OperationError> {
        let target: RegionName = parse_field("region", &request.region)?;
        let key = find(&self.view().await?.state, &request.id)?;
        let primary = self.current_kmip_object(key)?.primary_region;
        if primary != request.region {
            if primary != self.config.region.as_str() {
                let text = format!(
                    "object {} can be moved only by its primary region, {primary}",
                    key.key_id
                );
                return Err(KmsError::UnsupportedOperation(text).into());
            }
            self.move_primary(key, &target).await?;
        }
        Ok(v1::PromoteKmipObjectResponse {
            object: Some(self.current_kmip_object(key)?),
        })
    }
}

/// Returns the command that makes an object Active again, which no client can do.
fn reactivation(state: &State, name: KeyName, now: Timestamp) -> Result<Command, KmsError> {
    let (key, before) = state
        .kmip_object(&name)
        .ok_or_else(|| KmsError::NotFound(format!("object {} was erased", name.key_id)))?;
    if before.compromise_date.is_some() || before.content.object_type == KmipObjectType::OpaqueObject {
        return Err(KmsError::Validation(
            "a compromised or opaque object cannot become Active; recover it without --activate".into(),
        ));
    }
    let object = KmipObject {
        state: KmipState::Active,
        activation_date: Some(before.activation_date.map_or(now, |date| date.min(now))),
        deactivation_date: before
            .deactivation_date
            .filter(|date| *date > now && before.state != KmipState::Deactivated),
        revocation: None,
        last_change_date: now,
        ..before.clone()
    };
    Ok(Command::ChangeKmipObject(Box::new(ChangeKmipObject {
        key: name,
        revision: key.revisions.authz,
        object,
    })))
}

/// Returns the requested account, or else the only active one.
pub(crate) fn active_account(state: &State, requested: Option<&str>) -> Result<AccountId, OperationError> {
    let requested: Option<AccountId> = requested.map(|id| parse_field("account_id", id)).transpose()?;
    let mut matching = state.accounts().filter(|account| {
        account.status == AccountStatus::Active && requested.is_none_or(|id| id == account.id)
    });
    let error = match (matching.next(), matching.next(), requested) {
        (Some(only), None, _) => return Ok(only.id),
        (_, _, Some(id)) => KmsError::NotFound(format!("there is no active account {id}")),
        (None, _, None) => KmsError::NotFound("there is no active account".into()),
        _ => KmsError::Validation("there are several accounts: choose one with --account".into()),
    };
    Err(error.into())
}
