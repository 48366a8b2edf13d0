//! CreateKey in a custom key store.

use super::{KeyOptions, authorize_with_policy, create_key_command};
use crate::key_stores::check_acceptable;
use crate::key_stores::parameters::{check_id, check_xks_key_id};
use kms_authz::Authorized;
use kms_domain::model::command::NewMaterial;
use kms_domain::model::key::KeyName;
use kms_domain::model::key_store::{CreateKeyInStore, KeyStore, StoreBinding};
use kms_domain::vocabulary::{KeyOrigin, MaterialId};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::change::{AppliedChange, AuthorizedChange, request_key};
use kms_service::{Call, Service};
use std::sync::Arc;

/// Checks that `CustomKeyStoreId` and `XksKeyId` are present for exactly the origins that need them.
pub(super) fn check_store_members(request: &v1::CreateKeyRequest, origin: KeyOrigin) -> Result<(), KmsError> {
    request.custom_key_store_id.as_deref().map_or(Ok(()), check_id)?;
    request.xks_key_id.as_deref().map_or(Ok(()), check_xks_key_id)?;
    let is_external = origin == KeyOrigin::ExternalKeyStore;
    let needs_store = is_external || origin == KeyOrigin::AwsCloudHsm;
    for (member, is_present, is_needed) in [
        (
            "CustomKeyStoreId",
            request.custom_key_store_id.is_some(),
            needs_store,
        ),
        ("XksKeyId", request.xks_key_id.is_some(), is_external),
    ] {
        if is_present != is_needed {
            let rule = if is_needed { "required" } else { "not valid" };
            return Err(KmsError::Validation(format!(
                "{member} is {rule} for Origin {origin}."
            )));
        }
    }
    Ok(())
}

/// Creates the key in the HSMs or checks the external key, and then commits the key. Everything that can be
/// refused is checked first, because a failure after the HSMs have the key leaves orphaned objects there.
pub(super) async fn create_key_in_store(
    service: &Service,
    call: &Call,
    request: &v1::CreateKeyRequest,
    name: KeyName,
    options: &KeyOptions,
) -> Result<AppliedChange<Authorized>, OperationError> {
    let command = |state: &State, store: &KeyStore, hsm_copy: &[u8]| {
        let material = store_material(service, state, name, options, hsm_copy)?;
        Ok::<_, OperationError>(Command::CreateKeyInStore(Box::new(CreateKeyInStore {
            key: create_key_command(service, state, name, options, Some(material))?,
            store: StoreBinding {
                id: store.id,
                xks_key_id: request.xks_key_id.clone(),
            },
            store_revision: store.revision,
        })))
    };

    let key = request_key(call, request);
    let (state, store, is_repeated) = service
        .read(call, |authorizer| {
            let allowed = authorize_with_policy(authorizer, request, name, options)?;
            let state = allowed.state();
            let store = state.resolve_key_store(name.account, request.custom_key_store_id())?;
            let is_repeated = state.cached_reply(call.principal(), &key).is_some();
            if !is_repeated {
                check_acceptable(state, command(state, store, &[])?)?;
            }
            Ok((State::clone(state), Arc::clone(store), is_repeated))
        })
        .await?;

    let mut hsm_copy = Vec::new();
    match &request.xks_key_id {
        _ if is_repeated => {}
        Some(xks_key_id) => {
            service
                .key_stores
                .external
                .check_key(call, &state, &store, xks_key_id)
                .await?
        }
        None => hsm_copy = service.key_stores.hsm.create_key(&store, name).await?,
    }

    let decide = |allowed: &Authorized| {
        // The stored reply has expired since it was read, and this call has not contacted the key store.
        if is_repeated {
            return Err(OperationError::Unavailable(
                "the request id has expired; try again".into(),
            ));
        }
        let command = command(allowed.state(), &store, &hsm_copy)?;
        Ok(AuthorizedChange::new(allowed, command).while_absent(name))
    };
    service
        .change_as(
            call,
            key,
            |authorizer| authorize_with_policy(authorizer, request, name, options),
            decide,
        )
        .await
}

/// Wraps the HSMs' copy of the key, or generates the material of an external key's inner layer.
fn store_material(
    service: &Service,
    state: &State,
    name: KeyName,
    options: &KeyOptions,
    hsm_copy: &[u8],
) -> Result<NewMaterial, OperationError> {
    let keyring = &service.keyring;
    let spec = options.spec;
    let origin = options.origin;
    let (material_id, wrapped) = match origin {
        KeyOrigin::AwsCloudHsm => {
            let id = MaterialId(keyring.random_bytes());
            (
                id,
                keyring.wrap_opaque_material(state, name, id, spec, origin, hsm_copy)?,
            )
        }
        _ => keyring.generate_material(state, name, spec, origin)?,
    };
    Ok(NewMaterial { material_id, wrapped })
}
