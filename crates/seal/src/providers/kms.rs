//! The `kms` provider: the root key encrypted by AWS KMS or by another region. The Kubernetes plugin shares
//! its client.

mod client;
pub(crate) mod credentials;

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
    encryption_context: Context,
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

/// The encryption context of a call.
type Context = BTreeMap<&'static str, String>;

/// A client of Encrypt and Decrypt at one endpoint of a KMS. Each call reads the credentials and the CA
/// again, and opens its own connection.
#[derive(Debug, Clone)]
pub struct KmsClient(KmsSettings);

impl KmsClient {
    /// Checks the settings and the files that they name, without connecting.
    ///
    /// # Errors
    /// If a setting is invalid, or a file is unusable.
    pub fn new(settings: KmsSettings) -> Result<Self> {
        let settings = settings.validated().map_err(SealError::Invalid)?;
        client::read_files(&settings, &settings.url().map_err(SealError::Invalid)?)?;
        Ok(Self(settings))
    }

    /// Encrypts under the configured key.
    ///
    /// # Errors
    /// If the call fails or takes more than ten seconds.
    pub async fn encrypt(&self, context: Context, plaintext: &[u8]) -> Result<Vec<u8>> {
        let encrypted = encrypt(&self.0, &self.0.key_id, context, plaintext).await?;
        Ok(encrypted.ciphertext)
    }

    /// Decrypts with the key that the ciphertext names, which need not be the configured one.
    ///
    /// # Errors
    /// If the call fails or takes more than ten seconds.
    pub async fn decrypt(&self, context: Context, ciphertext: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        decrypt(&self.0, context, ciphertext).await
    }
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

/// Decrypts a sealed root key.
pub(crate) async fn open(
    settings: &KmsSettings,
    place: &Place,
    copy: &KmsCopy,
    id: RootKeyId,
) -> Result<Zeroizing<Vec<u8>>> {
    decrypt(settings, context(place, id), &copy.ciphertext).await
}

/// The request names no key, so that an alias may have moved, and a replica of a multi-Region key can stand
/// in for the key.
async fn decrypt(
    settings: &KmsSettings,
    encryption_context: Context,
    ciphertext: &[u8],
) -> Result<Zeroizing<Vec<u8>>> {
    let ciphertext = Base64::encode_string(ciphertext);
    let request = Request {
        key_id: None,
        plaintext: None,
        ciphertext_blob: Some(&ciphertext),
        encryption_context,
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
    encryption_context: Context,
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
fn context(place: &Place, id: RootKeyId) -> Context {
    BTreeMap::from([
        ("concord:cluster", place.cluster.clone()),
        ("concord:region", place.region.clone()),
        ("concord:root-key", id.to_string()),
    ])
}
