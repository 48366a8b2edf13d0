//! `kmsctl verify`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::VerifyRequest;

use crate::failure::Failure;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{input, json, output};

/// Arguments of `kmsctl verify`.
#[derive(Args, Debug)]
#[command(after_help = "\
Exits with status 0 if the signature is valid and 8 if it is not. With any other status, or with
--dry-run, the signature was not verified.

Example:
  kmsctl verify alias/release --algorithm ECDSA_SHA_256 --in notes.txt --signature notes.sig")]
pub(crate) struct Verify {
    /// Key ID, key ARN, alias name or alias ARN
    key: String,
    /// Algorithm that was used to sign; see `kmsctl sign --help`
    #[arg(long)]
    algorithm: String,
    /// Type of the input: RAW, DIGEST, PRE_HASH or EXTERNAL_MU; see `kmsctl sign --help` [default: RAW]
    #[arg(long, value_name = "TYPE")]
    message_type: Option<String>,
    /// File with the message or digest, 1 to 4,096 bytes; - is standard input
    #[arg(long = "in", default_value = "-", value_name = "FILE")]
    input: PathBuf,
    /// File with the signature, as base64; - is standard input
    #[arg(long, value_name = "FILE")]
    signature: PathBuf,
    /// Read the signature as binary instead of base64
    #[arg(long)]
    raw: bool,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check permissions and parameters; do not verify the signature
    #[arg(long)]
    dry_run: bool,
}

impl Verify {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        payload::not_both_from_standard_input([("--in", &self.input), ("--signature", &self.signature)])?;
        let request = VerifyRequest {
            key_id: self.key.clone(),
            message: payload::read_plain(&self.input, &input::SIGNED_MESSAGE)?.to_vec(),
            message_type: self.message_type.clone(),
            signature: payload::read_blob(&self.signature, &input::SIGNATURE, Encoding::new(self.raw))?,
            signing_algorithm: self.algorithm.clone(),
            grant_tokens: self.grant_tokens.clone(),
            dry_run: self.dry_run.then_some(true),
        };
        let response = session.kms()?.call(request).await?;
        // The service reports an invalid signature as an error. Still check the flag, so that a script never
        // mistakes an incomplete response for success.
        if !response.signature_valid {
            return Err(Failure::Incomplete("SignatureValid"));
        }
        output::print(session.format(), &json::of(&response), || {
            "the signature is valid".to_owned()
        })
    }
}
