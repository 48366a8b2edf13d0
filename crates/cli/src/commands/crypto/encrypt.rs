//! `kmsctl encrypt`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::EncryptRequest;

use crate::failure::Failure;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{blob_output, input, parse};

/// Arguments of `kmsctl encrypt`.
#[derive(Args, Debug)]
#[command(after_help = "\
With --output json and without --out, the ciphertext is the CiphertextBlob member of the response.
For larger data, use `kmsctl data-key`.

Example:
  echo -n secret | kmsctl encrypt alias/orders -e tenant=7 --out secret.kms")]
pub(crate) struct Encrypt {
    /// Key ID, key ARN, alias name or alias ARN
    key: String,
    /// File with the plaintext, 1 to 4,096 bytes; - is standard input
    #[arg(long = "in", default_value = "-", value_name = "FILE")]
    input: PathBuf,
    /// Write the ciphertext to this file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write the ciphertext as binary instead of base64
    #[arg(long)]
    raw: bool,
    /// Encryption context pair, also required to decrypt; may be repeated. Symmetric keys only
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse::pair)]
    encryption_context: Vec<(String, String)>,
    /// SYMMETRIC_DEFAULT, or RSAES_OAEP_SHA_1 or RSAES_OAEP_SHA_256 for an RSA key, whose size limits the
    /// plaintext length [default: SYMMETRIC_DEFAULT]
    #[arg(long)]
    algorithm: Option<String>,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check permissions and parameters; do not run the operation
    #[arg(long)]
    dry_run: bool,
}

impl Encrypt {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = EncryptRequest {
            key_id: self.key.clone(),
            encryption_context: parse::encryption_context(&self.encryption_context)?,
            plaintext: payload::read_plain(&self.input, &input::PLAINTEXT)?.to_vec(),
            grant_tokens: self.grant_tokens.clone(),
            encryption_algorithm: self.algorithm.clone(),
            dry_run: self.dry_run.then_some(true),
        };
        let response = session.kms()?.call(request).await?;
        let write =
            |out: Option<&_>| payload::write_blob(out, &response.ciphertext_blob, Encoding::new(self.raw));
        blob_output::show_blob(
            session.format(),
            &response,
            "CiphertextBlob",
            self.out.as_deref(),
            write,
        )
    }
}
