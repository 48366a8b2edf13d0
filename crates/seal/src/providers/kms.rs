//! The `kms` provider: the root key encrypted by AWS KMS or by another region.

mod client;
mod credentials;

use crate::error::printable;
use crate::seal::KmsCopy;
use crate::{KmsSettings, Place, Result, SealError};
use base64ct::{Base64, Encoding};
use kms_crypto::seal::key_of;
use kms_crypto::wrap::{RootKey, RootKeyId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use zeroize::Zeroizing;

/// The size limit of a ciphertext in AWS KMS.
const CIPHERTEXT_BYTES_MAX: usize = 6_144;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Request<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    key_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    plaintext: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ciphertext_blob: Option<&'a str>,
    encryption_context: BTreeMap<&'static str, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EncryptResponse {
    key_id: String,
    ciphertext_blob: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DecryptResponse {
    plaintext: String,
}

/// Encrypts the root key. A probe first reveals the key's ARN, so that the root key never goes to a key of
/// the region itself, which could not decrypt it while the region is sealed.
pub(crate) async fn seal(
    settings: &KmsSettings,
    place: &Place,
    root: &RootKey,
    is_own_key: &(dyn Fn(&str) -> bool + Sync),
) -> Result<KmsCopy> {
    let probe = encrypt(settings, &settings.key_id, context(place, root.id()), b"probe").await?;
    if is_own_key(&probe.key_arn) {
        return Err(SealError::Provider(format!(
            "{} is a key of this region, which cannot unseal itself. Use a key of another region or of AWS KMS",
            probe.key_arn
        )));
    }
    encrypt(
        settings,
        &probe.key_arn,
        context(place, root.id()),
        key_of(root).expose(),
    )
    .await
}

/// Decrypts a sealed root key. The request names no key, so that an alias may have moved, and a replica of a
/// multi-Region key can stand in for the key.
pub(crate) async fn open(
    settings: &KmsSettings,
    place: &Place,
    copy: &KmsCopy,
    id: RootKeyId,
) -> Result<Zeroizing<Vec<u8>>> {
    let ciphertext = Base64::encode_string(&copy.ciphertext);
    let request = Request {
        key_id: None,
        plaintext: None,
        ciphertext_blob: Some(&ciphertext),
        encryption_context: context(place, id),
    };
    let response: DecryptResponse = client::call(settings, "Decrypt", &request).await?;
    let plaintext = Base64::decode_vec(&Zeroizing::new(response.plaintext));
    plaintext
        .map(Zeroizing::new)
        .map_err(|_| client::malformed("Decrypt"))
}

async fn encrypt(
    settings: &KmsSettings,
    key_id: &str,
    encryption_context: BTreeMap<&'static str, String>,
    plaintext: &[u8],
) -> Result<KmsCopy> {
    let plaintext = Zeroizing::new(Base64::encode_string(plaintext));
    let request = Request {
        key_id: Some(key_id),
        plaintext: Some(plaintext.as_str()),
        ciphertext_blob: None,
        encryption_context,
    };
    let response: EncryptResponse = client::call(settings, "Encrypt", &request).await?;
    let ciphertext = Base64::decode_vec(&response.ciphertext_blob).ok();
    let ciphertext = ciphertext.filter(|bytes| bytes.len() <= CIPHERTEXT_BYTES_MAX);
    Ok(KmsCopy {
        key_arn: printable(&response.key_id),
        ciphertext: ciphertext.ok_or_else(|| client::malformed("Encrypt"))?,
    })
}

/// Returns the encryption context, which key policies can require and audit records show.
fn context(place: &Place, id: RootKeyId) -> BTreeMap<&'static str, String> {
    BTreeMap::from([
        ("concord:cluster", place.cluster.clone()),
        ("concord:region", place.region.clone()),
        ("concord:root-key", id.to_string()),
    ])
}
