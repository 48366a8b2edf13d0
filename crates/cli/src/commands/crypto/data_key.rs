//! `kmsctl data-key`: GenerateDataKey, or GenerateDataKeyWithoutPlaintext if `--plaintext-out` is not given.

use std::path::{Path, PathBuf};

use clap::Args;
use kms_proto::kms::v1::{GenerateDataKeyRequest, GenerateDataKeyWithoutPlaintextRequest};
use serde_json::Value;
use zeroize::Zeroizing;

use crate::blob_output::{Part, Parts};
use crate::failure::Failure;
use crate::output::Column;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{json, parse};

/// Arguments of `kmsctl data-key`.
#[derive(Args, Debug)]
#[command(after_help = "\
Without --plaintext-out, only the encrypted data key is returned. `kmsctl decrypt` recovers the plaintext.

Example:
  kmsctl data-key alias/backup --ciphertext-out key.kms --plaintext-out key.bin")]
pub(crate) struct DataKey {
    /// Symmetric key that encrypts the data key: key ID, key ARN, alias name or alias ARN
    key: String,
    /// Type of the data key: AES_256 or AES_128 [default: AES_256]
    #[arg(long, conflicts_with = "bytes")]
    spec: Option<String>,
    /// Length of the data key in bytes, 1 to 1024, instead of --spec
    #[arg(long)]
    bytes: Option<i32>,
    /// Write the plaintext data key to this file (binary, mode 0600), or as base64 to standard output with -
    #[arg(long, value_name = "FILE")]
    plaintext_out: Option<PathBuf>,
    /// Write the encrypted data key to this file [default: print it in the response]
    #[arg(long, value_name = "FILE")]
    ciphertext_out: Option<PathBuf>,
    /// Write binary instead of base64 (a plaintext data key in a file is always binary)
    #[arg(long)]
    raw: bool,
    /// Encryption context pair; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse::pair)]
    encryption_context: Vec<(String, String)>,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check permissions and parameters; do not run the operation
    #[arg(long)]
    dry_run: bool,
}

const LINES: &[Column] = &[
    ("key", "/KeyId"),
    ("key material", "/KeyMaterialId"),
    ("encrypted data key", "/CiphertextBlob"),
];

impl DataKey {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let parts = Parts::new(self.parts())?;
        let value = match &self.plaintext_out {
            Some(path) => self.with_plaintext(session, path).await?,
            None => self.without_plaintext(session).await?,
        };
        parts.show_rest(session.format(), value, LINES)
    }

    /// Lists the blobs of the response, which has no plaintext unless `--plaintext-out` is given.
    fn parts(&self) -> Vec<Part<'_>> {
        let plaintext = self.plaintext_out.as_deref().map(|path| Part {
            member: "Plaintext",
            option: "--plaintext-out",
            destination: Some(path),
        });
        let ciphertext = Part {
            member: "CiphertextBlob",
            option: "--ciphertext-out",
            destination: self.ciphertext_out.as_deref(),
        };
        plaintext.into_iter().chain([ciphertext]).collect()
    }

    /// Returns the key spec to request: none with `--bytes`, and otherwise `--spec` or AES_256.
    fn spec(&self) -> Option<String> {
        match self.bytes {
            Some(_) => None,
            None => Some(self.spec.clone().unwrap_or_else(|| "AES_256".to_owned())),
        }
    }

    /// Generates a data key, writes it to `path`, and returns the rest of the response.
    async fn with_plaintext(&self, session: &Session, path: &Path) -> Result<Value, Failure> {
        let request = GenerateDataKeyRequest {
            key_id: self.key.clone(),
            encryption_context: parse::encryption_context(&self.encryption_context)?,
            number_of_bytes: self.bytes,
            key_spec: self.spec(),
            grant_tokens: self.grant_tokens.clone(),
            recipient: None,
            dry_run: self.dry_run.then_some(true),
        };
        let mut response = session.kms()?.call(request).await?;
        let plaintext = Zeroizing::new(std::mem::take(&mut response.plaintext));
        // Write the ciphertext first: if it were lost, data encrypted with this key could never be decrypted.
        self.write_ciphertext(&response.ciphertext_blob)?;
        payload::place_secret(path, &plaintext, Encoding::new(self.raw))?;
        Ok(json::of(&response))
    }

    async fn without_plaintext(&self, session: &Session) -> Result<Value, Failure> {
        let request = GenerateDataKeyWithoutPlaintextRequest {
            key_id: self.key.clone(),
            encryption_context: parse::encryption_context(&self.encryption_context)?,
            key_spec: self.spec(),
            number_of_bytes: self.bytes,
            grant_tokens: self.grant_tokens.clone(),
            dry_run: self.dry_run.then_some(true),
        };
        let response = session.kms()?.call(request).await?;
        self.write_ciphertext(&response.ciphertext_blob)?;
        Ok(json::of(&response))
    }

    fn write_ciphertext(&self, ciphertext: &[u8]) -> Result<(), Failure> {
        match &self.ciphertext_out {
            Some(path) => payload::write_blob(Some(path), ciphertext, Encoding::new(self.raw)),
            None => Ok(()),
        }
    }
}
