//! The operations on custom key stores. They check requests and commit commands, and every node then
//! connects to the HSMs or the proxy.

mod connect_custom_key_store;
mod create_custom_key_store;
mod delete_custom_key_store;
mod describe_custom_key_stores;
mod disconnect_custom_key_store;
pub(crate) mod parameters;
mod update_custom_key_store;

pub(crate) use connect_custom_key_store::connect_custom_key_store;
pub(crate) use create_custom_key_store::create_custom_key_store;
pub(crate) use delete_custom_key_store::delete_custom_key_store;
pub(crate) use describe_custom_key_stores::describe_custom_key_stores;
pub(crate) use disconnect_custom_key_store::disconnect_custom_key_store;
pub(crate) use update_custom_key_store::update_custom_key_store;

use kms_domain::vocabulary::KeyStoreId;
use kms_domain::{Command, Proposal, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::change::AuthorizedChange;
use kms_service::{Call, Service};
use prost::Message;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

/// Commits a command whose only parameter is a key store of the caller's account.
async fn change_key_store(
    service: &Service,
    call: &Call,
    request: &impl Message,
    id: &str,
    command: fn(KeyStoreId) -> Command,
) -> Result<(), OperationError> {
    parameters::check_id(id)?;
    let changed = service.change(
        call,
        request,
        |authorizer| authorizer.account(),
        |allowed| {
            let store = allowed.state().resolve_key_store(call.account(), id)?;
            Ok(AuthorizedChange::new(allowed, command(store.id)))
        },
    );
    changed.await.map(drop)
}

/// Moves the secrets out of a request, and leaves their MACs in their place. The digest of a request is
/// stored for retries, and must not allow guessing a password.
fn take_secrets(
    service: &Service,
    call: &Call,
    password: Option<&mut String>,
    credential: Option<&mut v1::XksProxyAuthenticationCredential>,
) -> Result<parameters::Secrets, OperationError> {
    let markers = service.markers()?;
    let take = |secret: &mut String| {
        let digest = base16ct::lower::encode_string(&Sha256::digest(secret.as_bytes()));
        let tag = markers.sign("secret", call.account(), &digest);
        Zeroizing::new(std::mem::replace(secret, tag))
    };
    Ok(parameters::Secrets {
        password: password.map(take),
        credential: credential.map(|given| {
            (
                given.access_key_id.clone(),
                take(&mut given.raw_secret_access_key),
            )
        }),
    })
}

/// Applies `command` to a copy of the state, so that a request which would be refused contacts no HSM or proxy.
pub(crate) fn check_acceptable(state: &State, command: Command) -> Result<(), OperationError> {
    let proposal = Proposal::internal(state.log_time(), command);
    state.clone().apply(0, &proposal).result?;
    Ok(())
}
