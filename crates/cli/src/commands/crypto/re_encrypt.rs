//! `kmsctl re-encrypt`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::ReEncryptRequest;

use crate::failure::Failure;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{blob_output, input, parse};

/// Arguments of `kmsctl re-encrypt`.
#[derive(Args, Debug)]
#[command(after_help = "\
The plaintext never leaves the service. With --output json and without --out, the new ciphertext is the
CiphertextBlob member of the response. An RSA ciphertext does not identify its key or algorithm, so it
needs --from and --source-algorithm.

Examples:
  kmsctl re-encrypt --in old.kms --to alias/new --out new.kms
  kmsctl re-encrypt --in old.kms --from alias/rsa --source-algorithm RSAES_OAEP_SHA_256 --to alias/new")]
pub(crate) struct ReEncrypt {
    /// Destination key: key ID, key ARN, alias name or alias ARN
    #[arg(long, value_name = "KEY")]
    to: String,
    /// Decrypt only with this source key; required for RSA keys
    #[arg(long, value_name = "KEY")]
    from: Option<String>,
    /// File with the ciphertext, as base64; - is standard input
    #[arg(long = "in", default_value = "-", value_name = "FILE")]
    input: PathBuf,
    /// Write the new ciphertext to this file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Read and write ciphertexts as binary instead of base64
    #[arg(long)]
    raw: bool,
    /// Encryption context pair of the existing ciphertext; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::pair)]
    source_encryption_context: Vec<(String, String)>,
    /// Encryption context pair for the new ciphertext; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::pair)]
    destination_encryption_context: Vec<(String, String)>,
    /// Algorithm of the existing ciphertext: SYMMETRIC_DEFAULT, RSAES_OAEP_SHA_1 or RSAES_OAEP_SHA_256
    /// [default: SYMMETRIC_DEFAULT]
    #[arg(long, value_name = "ALGORITHM")]
    source_algorithm: Option<String>,
    /// Algorithm for the new ciphertext, with the same choices [default: SYMMETRIC_DEFAULT]
    #[arg(long, value_name = "ALGORITHM")]
    destination_algorithm: Option<String>,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check permissions and parameters; do not run the operation
    #[arg(long)]
    dry_run: bool,
}

impl ReEncrypt {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let encoding = Encoding::new(self.raw);
        let request = ReEncryptRequest {
            ciphertext_blob: Some(payload::read_blob(&self.input, &input::CIPHERTEXT, encoding)?),
            source_encryption_context: parse::encryption_context(&self.source_encryption_context)?,
            source_key_id: self.from.clone(),
            destination_key_id: self.to.clone(),
            destination_encryption_context: parse::encryption_context(&self.destination_encryption_context)?,
            source_encryption_algorithm: self.source_algorithm.clone(),
            destination_encryption_algorithm: self.destination_algorithm.clone(),
            grant_tokens: self.grant_tokens.clone(),
            dry_run: self.dry_run.then_some(true),
            dry_run_modifiers: Vec::new(),
        };
        let response = session.kms()?.call(request).await?;
        let write = |out: Option<&_>| payload::write_blob(out, &response.ciphertext_blob, encoding);
        blob_output::show_blob(
            session.format(),
            &response,
            "CiphertextBlob",
            self.out.as_deref(),
            write,
        )
    }
}
