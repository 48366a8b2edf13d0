//! `kmsctl decrypt`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::DecryptRequest;
use zeroize::Zeroizing;

use crate::failure::Failure;
use crate::output::Format;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{input, json, output, parse};

/// Arguments of `kmsctl decrypt`.
#[derive(Args, Debug)]
#[command(after_help = "\
The plaintext is written unchanged. With --output json and without --out, it is printed as base64 in the
Plaintext member of the response.

Examples:
  kmsctl decrypt --in secret.kms -e tenant=7
  kmsctl decrypt --in secret.kms --key alias/rsa --algorithm RSAES_OAEP_SHA_256")]
pub(crate) struct Decrypt {
    /// File with the ciphertext, as base64; - is standard input
    #[arg(long = "in", default_value = "-", value_name = "FILE")]
    input: PathBuf,
    /// Write the plaintext to this file (mode 0600) [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Read the ciphertext as binary instead of base64
    #[arg(long)]
    raw: bool,
    /// Decrypt only with this key (key ID, key ARN, alias name or alias ARN). Required for RSA keys, whose
    /// ciphertexts do not identify the key
    #[arg(long)]
    key: Option<String>,
    /// Encryption context pair that was used to encrypt; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse::pair)]
    encryption_context: Vec<(String, String)>,
    /// Algorithm that was used to encrypt: SYMMETRIC_DEFAULT, RSAES_OAEP_SHA_1 or RSAES_OAEP_SHA_256
    /// [default: SYMMETRIC_DEFAULT]
    #[arg(long)]
    algorithm: Option<String>,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check permissions and parameters; do not run the operation
    #[arg(long)]
    dry_run: bool,
}

impl Decrypt {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = DecryptRequest {
            ciphertext_blob: Some(payload::read_blob(
                &self.input,
                &input::CIPHERTEXT,
                Encoding::new(self.raw),
            )?),
            encryption_context: parse::encryption_context(&self.encryption_context)?,
            grant_tokens: self.grant_tokens.clone(),
            key_id: self.key.clone(),
            encryption_algorithm: self.algorithm.clone(),
            recipient: None,
            dry_run: self.dry_run.then_some(true),
            dry_run_modifiers: Vec::new(),
        };
        let mut response = session.kms()?.call(request).await?;

        let to_json = self.out.is_none() && session.format() == Format::Json;
        if to_json {
            return output::print_text(&output::json_text(&json::of(&response)));
        }

        let plaintext = Zeroizing::new(std::mem::take(&mut response.plaintext));
        payload::write_secret(self.out.as_deref(), &plaintext, Encoding::Raw)?;
        if session.format() == Format::Table {
            return Ok(());
        }

        let mut value = json::of(&response);
        if let Some(members) = value.as_object_mut() {
            members.remove("Plaintext");
        }
        output::print_text(&output::json_text(&value))
    }
}
