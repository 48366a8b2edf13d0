//! `kmsctl decapsulate`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::DecapsulateRequest;

use crate::failure::Failure;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{blob_output, input};

/// Arguments of `kmsctl decapsulate`.
#[derive(Args, Debug)]
#[command(after_help = "\
If the encapsulation was modified or belongs to another key, the result is a different secret and not an
error (FIPS 203). The mismatch shows only when the secret is used.

Example:
  kmsctl decapsulate alias/channel --in secret.enc --out secret.bin")]
pub(crate) struct Decapsulate {
    /// Key ID, key ARN, alias name or alias ARN
    key: String,
    /// File with the encapsulated shared secret, as base64; - is standard input
    #[arg(long = "in", default_value = "-", value_name = "FILE")]
    input: PathBuf,
    /// Write the shared secret to this file (binary, mode 0600), or as base64 to standard output with -
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    out: Option<PathBuf>,
    /// Use binary instead of base64 for the input, and for a secret on standard output
    #[arg(long)]
    raw: bool,
    /// Encapsulation algorithm
    #[arg(long, default_value = "ML_KEM")]
    algorithm: String,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check permissions and parameters; do not run the operation
    #[arg(long)]
    dry_run: bool,
}

impl Decapsulate {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let encoding = Encoding::new(self.raw);
        let request = DecapsulateRequest {
            key_id: self.key.clone(),
            shared_secret_ciphertext_blob: payload::read_blob(&self.input, &input::ENCAPSULATION, encoding)?,
            encapsulation_algorithm: self.algorithm.clone(),
            grant_tokens: self.grant_tokens.clone(),
            dry_run: self.dry_run.then_some(true),
        };
        let response = session.kms()?.call(request).await?;
        blob_output::show_secret(
            session.format(),
            response,
            "SharedSecret",
            |response| &mut response.shared_secret,
            self.out.as_deref(),
            encoding,
        )
    }
}
