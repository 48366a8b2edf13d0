//! Creates an access key whose secret is returned exactly once.
//!
//! The stored reply contains only the access key id. A repeated request therefore gets an error that gives
//! the id and advises deleting the access key if the secret was lost.

use crate::Keyring;
use kms_crypto::SecretBytes;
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

    /// Returns the plaintext secret, or an error if an earlier attempt of the request created the access key.
    pub fn into_secret(self, reply: &Reply) -> Result<String, OperationError> {
        let Reply::AccessKeyCreated { id } = reply else {
            return Err(KmsError::Internal("unexpected reply to CreateAccessKey".to_owned()).into());
        };
        let secret_pair = self
            .secret_pair
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        let is_own_key = *id == self.id;
        let secret_pair = if is_own_key { secret_pair } else { None };
        let Some((secret, _)) = secret_pair else {
            return Err(KmsError::AlreadyExists(format!(
                "access key {id} was created by an earlier attempt of this request, and its secret is shown \
                 only once; if you did not receive the secret, delete the access key and create another"
            ))
            .into());
        };
        String::from_utf8(secret.expose().to_vec())
            .map_err(|_| KmsError::Internal("the generated secret is not valid UTF-8".to_owned()).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_key(number: u8) -> NewAccessKey {
        let wrapped = WrappedMaterial {
            wrapping_key: 1,
            bytes: [0; 40].into(),
        };
        NewAccessKey {
            id: AccessKeyId::from_random([number; 10]),
            secret_pair: Mutex::new(Some((SecretBytes::copy_of(&[b'A'; 40]), wrapped))),
        }
    }

    #[test]
    fn creating_request_receives_the_secret() {
        let key = new_key(1);
        let reply = Reply::AccessKeyCreated { id: key.id };
        assert_eq!(key.into_secret(&reply), Ok("A".repeat(40)));
    }

    #[test]
    fn repeated_request_receives_access_key_id_but_no_secret() {
        let earlier = AccessKeyId::from_random([9; 10]);
        let refused = new_key(1).into_secret(&Reply::AccessKeyCreated { id: earlier });
        let Err(OperationError::Kms(KmsError::AlreadyExists(text))) = refused else {
            panic!("{refused:?}");
        };
        assert!(
            text.contains(earlier.as_str()) && !text.contains("AAAAAAAAAA"),
            "{text}"
        );
    }
}
