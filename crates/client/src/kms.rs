//! A client of Encrypt and Decrypt, for AWS KMS or for a region of Concord.

mod call;
mod settings;

pub use call::KmsApi;
pub use settings::{KmsSettings, kms_url};

/// The time limit of a call of [`KmsClient`].
const TIMEOUT: Duration = Duration::from_secs(10);

use crate::{Credentials, Error, Result, read_aws_credentials};
use base64ct::{Base64, Encoding};
use kms_text::printable;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use zeroize::Zeroizing;

/// The most characters of a server's text that are passed on.
const QUOTED_CHARACTERS_MAX: usize = 400;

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
    encryption_context: BTreeMap<&'a str, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct DryRunRequest<'a> {
    key_id: &'a str,
    dry_run: bool,
    dry_run_modifiers: [&'a str; 1],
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
    #[serde(default)]
    key_id: String,
    plaintext: String,
}

/// The encryption context of a call.
pub type EncryptionContext = BTreeMap<&'static str, String>;

/// The result of Encrypt.
pub struct Encrypted {
    /// The ARN of the key that was used, as printable ASCII.
    pub key_arn: String,
    /// The ciphertext.
    pub ciphertext: Vec<u8>,
}

/// The result of Decrypt.
pub struct Decrypted {
    /// The ARN of the key that was used, as the server sent it.
    pub key_arn: String,
    /// The plaintext.
    pub plaintext: Zeroizing<Vec<u8>>,
}

impl KmsApi {
    /// Calls Decrypt for a symmetric key.
    ///
    /// # Errors
    /// As [`KmsApi::call`].
    pub async fn decrypt(
        &self,
        credentials: Credentials,
        key_id: Option<&str>,
        context: BTreeMap<&str, String>,
        ciphertext: &[u8],
        timeout: Duration,
    ) -> Result<Decrypted> {
        let ciphertext = Base64::encode_string(ciphertext);
        let request = Request {
            key_id,
            plaintext: None,
            ciphertext_blob: Some(&ciphertext),
            encryption_context: context,
        };
        let response: DecryptResponse = self.call(credentials, "Decrypt", &request, timeout).await?;
        let plaintext = Base64::decode_vec(&Zeroizing::new(response.plaintext))
            .map_err(|_| call::malformed("Decrypt"))?;
        Ok(Decrypted {
            key_arn: response.key_id,
            plaintext: Zeroizing::new(plaintext),
        })
    }

    /// Checks that Decrypt is allowed with a key, by a dry run that needs no ciphertext.
    ///
    /// # Errors
    /// As [`KmsApi::call`], unless the KMS confirms that the call would have succeeded.
    pub async fn check_decrypt(
        &self,
        credentials: Credentials,
        key_id: &str,
        timeout: Duration,
    ) -> Result<()> {
        let request = DryRunRequest {
            key_id,
            dry_run: true,
            dry_run_modifiers: ["IGNORE_CIPHERTEXT"],
        };
        match self.call(credentials, "Decrypt", &request, timeout).await {
            Err(Error::Rejected { exception, .. }) if exception == "DryRunOperationException" => Ok(()),
            Err(error) => Err(error),
            Ok(IgnoredAny) => Err(call::malformed("Decrypt")),
        }
    }
}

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
        let client = Self(settings.validated().map_err(Error::Invalid)?);
        client.read_files()?;
        Ok(client)
    }

    fn read_files(&self) -> Result<(Credentials, KmsApi)> {
        let Self(settings) = self;
        Ok((
            read_aws_credentials(&settings.credentials_file, settings.profile.as_deref())?,
            KmsApi::new(
                &settings.region,
                settings.endpoint.as_deref(),
                settings.ca.as_deref(),
            )?,
        ))
    }

    /// Encrypts under the configured key.
    ///
    /// # Errors
    /// If the call fails or takes more than ten seconds.
    pub async fn encrypt(&self, context: EncryptionContext, plaintext: &[u8]) -> Result<Vec<u8>> {
        let encrypted = self.encrypt_under(&self.0.key_id, context, plaintext).await?;
        Ok(encrypted.ciphertext)
    }

    /// Like [`Self::encrypt`], but under `key_id`.
    pub async fn encrypt_under(
        &self,
        key_id: &str,
        context: EncryptionContext,
        plaintext: &[u8],
    ) -> Result<Encrypted> {
        let plaintext = Zeroizing::new(Base64::encode_string(plaintext));
        let request = Request {
            key_id: Some(key_id),
            plaintext: Some(plaintext.as_str()),
            ciphertext_blob: None,
            encryption_context: context,
        };
        let (credentials, api) = self.read_files()?;
        let response: EncryptResponse = api.call(credentials, "Encrypt", &request, TIMEOUT).await?;
        match Base64::decode_vec(&response.ciphertext_blob) {
            Ok(ciphertext) if ciphertext.len() <= CIPHERTEXT_BYTES_MAX => Ok(Encrypted {
                key_arn: printable(&response.key_id, QUOTED_CHARACTERS_MAX),
                ciphertext,
            }),
            _ => Err(call::malformed("Encrypt")),
        }
    }

    /// Decrypts with the key that the ciphertext names. The request names no key, so that an alias may have
    /// moved, and a replica of a multi-Region key can stand in for the key.
    ///
    /// # Errors
    /// If the call fails or takes more than ten seconds.
    pub async fn decrypt(&self, context: EncryptionContext, ciphertext: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        let (credentials, api) = self.read_files()?;
        Ok(api
            .decrypt(credentials, None, context, ciphertext, TIMEOUT)
            .await?
            .plaintext)
    }
}
