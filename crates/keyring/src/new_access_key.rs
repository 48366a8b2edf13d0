//! Creates an access key whose secret only the creating request receives.
//!
//! A client or a forwarding region repeats a request whose response was lost. An error would then leave an active key whose
//! secret nobody has. The stored reply contains only the access key id, so a repetition unwraps the secret from the key's row.

use crate::Keyring;
use kms_crypto::SecretBytes;
use kms_domain::model::identity::{AccessKeyStatus, Creator};
use kms_domain::model::key::WrappedMaterial;
use kms_domain::vocabulary::{AccessKeyId, AccountId};
use kms_domain::{KmsError, Reply, State};
use kms_platform::errors::OperationError;
use std::sync::{Mutex, PoisonError};

/// An access key that is being created. Every proposal of the call uses the same id and secret, so the
/// response is correct whichever proposal is applied.
pub struct NewAccessKey {
    /// The id that the caller receives.
    pub id: AccessKeyId,
    secret_pair: Mutex<Option<(SecretBytes, WrappedMaterial)>>,
}

impl NewAccessKey {
    /// Chooses a random access key id.
    pub fn new(keyring: &Keyring) -> Self {
        Self {
            id: AccessKeyId::from_random(keyring.random_bytes()),
            secret_pair: Mutex::default(),
        }
    }

    /// Returns the secret wrapped under the region's current wrapping key. If that key has changed, the
    /// earlier proposal was rejected, so a new secret is generated.
    pub fn secret_for(
        &self,
        keyring: &Keyring,
        state: &State,
        account: AccountId,
    ) -> Result<WrappedMaterial, OperationError> {
        let current = state.region().map(|region| region.wrapping_key);
        let mut secret_pair = self.secret_pair.lock().unwrap_or_else(PoisonError::into_inner);
        match &*secret_pair {
            Some((_, wrapped)) if Some(wrapped.wrapping_key) == current => Ok(wrapped.clone()),
            _ => {
                let new = keyring.create_access_key_secret(state, account, self.id)?;
                let wrapped = new.1.clone();
                *secret_pair = Some(new);
                Ok(wrapped)
            }
        }
    }

    /// Returns the id and the plaintext secret of the access key that this request or an earlier attempt has created.
    pub fn into_credentials(
        self,
        keyring: &Keyring,
        state: &State,
        reply: &Reply,
        caller: &Creator,
    ) -> Result<(AccessKeyId, String), OperationError> {
        let Reply::AccessKeyCreated { id } = *reply else {
            return Err(KmsError::Internal("unexpected reply to CreateAccessKey".to_owned()).into());
        };
        let secret_pair = self
            .secret_pair
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);

        let secret = match secret_pair {
            Some((secret, _)) if id == self.id => secret,
            _ => earlier_secret(keyring, state, id, caller)?,
        };
        let secret = String::from_utf8(secret.expose().to_vec())
            .map_err(|_| KmsError::Internal("the generated secret is not valid UTF-8".to_owned()))?;
        Ok((id, secret))
    }
}

/// Unwraps the secret for a repeated request. A stored reply belongs to a principal, but the secret goes only to the
/// recorded creator, so that the access keys of a leaked credential can still be traced.
fn earlier_secret(
    keyring: &Keyring,
    state: &State,
    id: AccessKeyId,
    caller: &Creator,
) -> Result<SecretBytes, OperationError> {
    match state.access_key(&id) {
        Some(row) if row.status == AccessKeyStatus::Active && row.creator.as_ref() == Some(caller) => {
            keyring.unwrap_access_key_secret(state, row)
        }
        _ => Err(KmsError::AlreadyExists(format!(
            "access key {id} was created by an earlier request with this request id, but with other credentials, or it \
             is no longer active; if you did not receive its secret, delete it and create another"
        ))
        .into()),
    }
}
