//! `kmsctl data-key-pair`: GenerateDataKeyPair, or GenerateDataKeyPairWithoutPlaintext if `--private-key-out`
//! is not given.

use std::path::{Path, PathBuf};

use clap::Args;
use kms_proto::kms::v1::{GenerateDataKeyPairRequest, GenerateDataKeyPairWithoutPlaintextRequest};
use serde_json::Value;
use zeroize::Zeroizing;

use crate::blob_output::{Part, Parts};
use crate::failure::Failure;
use crate::key_file::{self, Form};
use crate::output::Column;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{json, parse};

/// Arguments of `kmsctl data-key-pair`.
#[derive(Args, Debug)]
#[command(after_help = "\
Without --private-key-out, the private key is returned only in encrypted form. `kmsctl decrypt` recovers
it as DER.

Example:
  kmsctl data-key-pair alias/backup --spec ECC_NIST_P256 --ciphertext-out key.kms --public-key-out key.pem")]
pub(crate) struct DataKeyPair {
    /// Symmetric key that encrypts the private key: key ID, key ARN, alias name or alias ARN
    key: String,
    /// Type of the key pair: RSA_2048, RSA_3072, RSA_4096, ECC_NIST_P256, ECC_NIST_P384, ECC_NIST_P521,
    /// ECC_SECG_P256K1, ECC_NIST_EDWARDS25519, ML_KEM_512, ML_KEM_768, ML_KEM_1024, ML_DSA_44, ML_DSA_65 or
    /// ML_DSA_87
    #[arg(long)]
    spec: String,
    /// Write the plaintext private key (PKCS #8) to this file (mode 0600); - is standard output
    #[arg(long, value_name = "FILE")]
    private_key_out: Option<PathBuf>,
    /// Write the encrypted private key to this file [default: print it in the response]
    #[arg(long, value_name = "FILE")]
    ciphertext_out: Option<PathBuf>,
    /// Write the public key (SubjectPublicKeyInfo) to this file [default: print it in the response]
    #[arg(long, value_name = "FILE")]
    public_key_out: Option<PathBuf>,
    /// Write the private and public keys as DER instead of PEM
    #[arg(long)]
    der: bool,
    /// Write the encrypted private key as binary instead of base64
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
    ("spec", "/KeyPairSpec"),
    ("encrypted private key", "/PrivateKeyCiphertextBlob"),
    ("public key", "/PublicKey"),
];

impl DataKeyPair {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let parts = Parts::new(self.parts())?;
        let value = match &self.private_key_out {
            Some(path) => self.with_plaintext(session, path).await?,
            None => self.without_plaintext(session).await?,
        };
        parts.show_rest(session.format(), value, LINES)
    }

    /// Lists the blobs of the response, which has no plaintext private key unless `--private-key-out` is
    /// given.
    fn parts(&self) -> Vec<Part<'_>> {
        let private_key = self.private_key_out.as_deref().map(|path| Part {
            member: "PrivateKeyPlaintext",
            option: "--private-key-out",
            destination: Some(path),
        });
        let ciphertext = Part {
            member: "PrivateKeyCiphertextBlob",
            option: "--ciphertext-out",
            destination: self.ciphertext_out.as_deref(),
        };
        let public_key = Part {
            member: "PublicKey",
            option: "--public-key-out",
            destination: self.public_key_out.as_deref(),
        };
        private_key.into_iter().chain([ciphertext, public_key]).collect()
    }

    /// Generates a key pair, writes its private key to `path`, and returns the rest of the response.
    async fn with_plaintext(&self, session: &Session, path: &Path) -> Result<Value, Failure> {
        let request = GenerateDataKeyPairRequest {
            encryption_context: parse::encryption_context(&self.encryption_context)?,
            key_id: self.key.clone(),
            key_pair_spec: self.spec.clone(),
            grant_tokens: self.grant_tokens.clone(),
            recipient: None,
            dry_run: self.dry_run.then_some(true),
        };
        let mut response = session.kms()?.call(request).await?;
        let private_key = Zeroizing::new(std::mem::take(&mut response.private_key_plaintext));
        // Write the private key last, so that it is never used unless its encrypted copy was saved.
        self.write_others(&response.private_key_ciphertext_blob, &response.public_key)?;
        key_file::write_private_key(path, &private_key, Form::new(self.der))?;
        Ok(json::of(&response))
    }

    async fn without_plaintext(&self, session: &Session) -> Result<Value, Failure> {
        let request = GenerateDataKeyPairWithoutPlaintextRequest {
            encryption_context: parse::encryption_context(&self.encryption_context)?,
            key_id: self.key.clone(),
            key_pair_spec: self.spec.clone(),
            grant_tokens: self.grant_tokens.clone(),
            dry_run: self.dry_run.then_some(true),
        };
        let response = session.kms()?.call(request).await?;
        self.write_others(&response.private_key_ciphertext_blob, &response.public_key)?;
        Ok(json::of(&response))
    }

    /// Writes the encrypted private key and the public key to their destinations, if any.
    fn write_others(&self, ciphertext: &[u8], public_key: &[u8]) -> Result<(), Failure> {
        if let Some(path) = &self.ciphertext_out {
            payload::write_blob(Some(path), ciphertext, Encoding::new(self.raw))?;
        }
        match &self.public_key_out {
            Some(path) => key_file::write_public_key(Some(path), public_key, Form::new(self.der)),
            None => Ok(()),
        }
    }
}
