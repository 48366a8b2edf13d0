//! The `kms` provider: the root key encrypted by AWS KMS or by another region.

use crate::seal::KmsCopy;
use crate::{Place, Result, SealError};
use kms_client::{EncryptionContext, KmsClient, KmsSettings};
use kms_crypto::seal::key_of;
use kms_crypto::wrap::{RootKey, RootKeyId};
use std::collections::BTreeMap;
use zeroize::Zeroizing;

/// Encrypts the root key. A probe first reveals the key's ARN, so that the root key never goes to a key of
/// the region itself, which could not decrypt it while the region is sealed.
pub(crate) async fn seal(
    settings: &KmsSettings,
    place: &Place,
    root: &RootKey,
    is_own_key: &(dyn Fn(&str) -> bool + Sync),
) -> Result<KmsCopy> {
    let client = KmsClient::new(settings.clone())?;
    let probe = client
        .encrypt_under(&settings.key_id, context(place, root.id()), b"probe")
        .await?;
    if is_own_key(&probe.key_arn) {
        return Err(SealError::Provider(format!(
            "{} is a key of this region, which cannot unseal itself. Use a key of another region or of AWS KMS",
            probe.key_arn
        )));
    }
    let sealed = client
        .encrypt_under(&probe.key_arn, context(place, root.id()), key_of(root).expose())
        .await?;
    Ok(KmsCopy {
        key_arn: sealed.key_arn,
        ciphertext: sealed.ciphertext,
    })
}

/// Decrypts a sealed root key.
pub(crate) async fn open(
    settings: &KmsSettings,
    place: &Place,
    copy: &KmsCopy,
    id: RootKeyId,
) -> Result<Zeroizing<Vec<u8>>> {
    let client = KmsClient::new(settings.clone())?;
    Ok(client.decrypt(context(place, id), &copy.ciphertext).await?)
}

/// Returns the encryption context, which key policies can require and audit records show.
fn context(place: &Place, id: RootKeyId) -> EncryptionContext {
    BTreeMap::from([
        ("concord:cluster", place.cluster.clone()),
        ("concord:region", place.region.clone()),
        ("concord:root-key", id.to_string()),
    ])
}
