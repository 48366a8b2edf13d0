//! `kmsctl derive-shared-secret`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::DeriveSharedSecretRequest;

use crate::failure::Failure;
use crate::payload::Encoding;
use crate::session::Session;
use crate::{blob_output, key_file};

/// Arguments of `kmsctl derive-shared-secret`.
#[derive(Args, Debug)]
#[command(after_help = "\
Do not use the shared secret directly as a key. Derive keys from it, for example with HKDF.

Example:
  kmsctl derive-shared-secret alias/agreement --public-key theirs.pem --out secret.bin")]
pub(crate) struct DeriveSharedSecret {
    /// Key ID, key ARN, alias name or alias ARN
    key: String,
    /// File with the other party's public key on the same curve, as PEM or DER; - is standard input
    #[arg(long, value_name = "FILE")]
    public_key: PathBuf,
    /// Write the shared secret to this file (binary, mode 0600), or as base64 to standard output with -
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    out: Option<PathBuf>,
    /// Write binary instead of base64 to standard output
    #[arg(long)]
    raw: bool,
    /// Key agreement algorithm
    #[arg(long, default_value = "ECDH")]
    algorithm: String,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check permissions and parameters; do not run the operation
    #[arg(long)]
    dry_run: bool,
}

impl DeriveSharedSecret {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = DeriveSharedSecretRequest {
            key_id: self.key.clone(),
            key_agreement_algorithm: self.algorithm.clone(),
            public_key: key_file::read_public_key(&self.public_key)?,
            grant_tokens: self.grant_tokens.clone(),
            dry_run: self.dry_run.then_some(true),
            recipient: None,
        };
        let response = session.kms()?.call(request).await?;
        blob_output::show_secret(
            session.format(),
            response,
            "SharedSecret",
            |response| &mut response.shared_secret,
            self.out.as_deref(),
            Encoding::new(self.raw),
        )
    }
}
