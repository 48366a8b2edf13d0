//! Wraps and unwraps secret access keys under the region's wrapping key.

use crate::{Keyring, SecretContext, region_of};
use kms_crypto::SecretBytes;
use kms_crypto::access_key::{AccessKeyContext, generate_access_key_secret};
use kms_domain::model::identity::AccessKey;
use kms_domain::model::key::WrappedMaterial;
use kms_domain::model::rows::{ACCESS_KEY_ROW_FORMAT, Region};
use kms_domain::vocabulary::{AccessKeyId, AccountId};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;

impl Keyring {
    /// Generates the secret of an access key. Returns it in plaintext and wrapped under the current wrapping
    /// key.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the wrapping key cannot be unwrapped.
    pub fn create_access_key_secret(
        &self,
        state: &State,
        account: AccountId,
        id: AccessKeyId,
    ) -> Result<(SecretBytes, WrappedMaterial), OperationError> {
        let region = region_of(state)?;
        let wrapping_key = self.wrapping_key(state, region.wrapping_key)?;
        let place = place(region, account, id);
        let secret = self.with_rng(|rng| generate_access_key_secret(rng))?;
        let bytes = self.with_rng(|rng| wrapping_key.wrap_access_key_secret(&place, &secret, rng))?;
        let wrapped = WrappedMaterial {
            wrapping_key: region.wrapping_key,
            bytes: bytes.into(),
        };
        Ok((secret, wrapped))
    }

    /// Unwraps the secret of an access key, which is 40 ASCII characters.
    ///
    /// # Errors
    /// [`KmsError::AccessKeyEnded`] if the access key was deleted. Also fails if the secret or its wrapping
    /// key is corrupt or was wrapped under another root key.
    pub fn unwrap_access_key_secret(
        &self,
        state: &State,
        access_key: &AccessKey,
    ) -> Result<SecretBytes, OperationError> {
        let region = region_of(state)?;
        let wrapped = access_key.secret.as_ref().ok_or(KmsError::AccessKeyEnded)?;
        let wrapping_key = self.wrapping_key(state, wrapped.wrapping_key)?;
        let place = place(region, access_key.principal.account(), access_key.id);
        Ok(wrapping_key.unwrap_access_key_secret(&place, &wrapped.bytes)?)
    }
}

/// Returns the context of the access key's secret, unless it has been deleted.
pub(crate) fn contexts(region: &Region, row: &AccessKey) -> Vec<SecretContext> {
    let context = |_| place(region, row.principal.account(), row.id).of_secret();
    row.secret.iter().map(context).collect()
}

fn place(region: &Region, account: AccountId, id: AccessKeyId) -> AccessKeyContext<'_> {
    AccessKeyContext {
        cluster: &region.cluster,
        region: &region.name,
        account,
        id,
        row_format: ACCESS_KEY_ROW_FORMAT,
    }
}
