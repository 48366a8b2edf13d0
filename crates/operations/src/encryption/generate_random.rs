//! The GenerateRandom operation.

use super::data_key::number_of_random_bytes;
use kms_crypto::data_key;
use kms_domain::model::key_store::KeyStore;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::reject_recipient;
use kms_service::{Call, Service};
use std::sync::Arc;

/// Returns 1 to 1,024 random bytes, from an HSM if the request names a key store. No KMS key is involved.
pub(crate) async fn generate_random(
    service: &Service,
    call: &Call,
    request: v1::GenerateRandomRequest,
) -> Result<v1::GenerateRandomResponse, OperationError> {
    reject_recipient(request.recipient.as_ref())?;
    let number = request
        .number_of_bytes
        .ok_or_else(|| KmsError::Validation("NumberOfBytes is required.".into()))?;
    let length = number_of_random_bytes(number)?;
    let random = service.read_then_run(
        call,
        |authorizer| {
            let allowed = authorizer.account()?;
            allowed.state().check_fence()?;
            let id = request.custom_key_store_id.as_deref();
            Ok(id.map(|id| hsm_store(allowed.state(), call, id)).transpose()?)
        },
        |store: Option<Arc<KeyStore>>| async move {
            match store {
                Some(store) => Box::pin(service.key_stores.hsm.random(&store, length.get())).await,
                None => Ok(service
                    .keyring
                    .with_rng(|rng| data_key::generate_random(length, rng))),
            }
        },
    );
    Ok(v1::GenerateRandomResponse {
        plaintext: random.await?.expose().to_vec(),
        ciphertext_for_recipient: None,
    })
}

/// Resolves `CustomKeyStoreId`, which must name a connected HSM key store of the caller's account.
fn hsm_store(state: &State, call: &Call, id: &str) -> Result<Arc<KeyStore>, KmsError> {
    let store = state.resolve_key_store(call.account(), id)?;
    if store.hsm().is_none() {
        return Err(KmsError::UnsupportedOperation(format!(
            "Custom key store {} is an external key store, which cannot generate random bytes.",
            store.id
        )));
    }
    store.check_connected()?;
    Ok(Arc::clone(store))
}
