//! `kmsctl public-key`: GetPublicKey.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::GetPublicKeyRequest;

use crate::blob_output;
use crate::failure::Failure;
use crate::key_file::{self, Form};
use crate::session::Session;

/// Arguments of `kmsctl public-key`.
#[derive(Args, Debug)]
#[command(after_help = "\
The format is SubjectPublicKeyInfo (RFC 5280). With --output json and without --out, the PublicKey member
of the response holds the DER as base64, next to the algorithms that the key supports.

Example:
  kmsctl public-key alias/release --out release.pem
  openssl dgst -sha256 -verify release.pem -signature release.sig release.tar")]
pub(crate) struct PublicKey {
    /// Key ID, key ARN, alias name or alias ARN of an asymmetric key
    key: String,
    /// Write the public key to this file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write the public key as DER instead of PEM
    #[arg(long)]
    der: bool,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
}

impl PublicKey {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = GetPublicKeyRequest {
            key_id: self.key.clone(),
            grant_tokens: self.grant_tokens.clone(),
        };
        let response = session.kms()?.call(request).await?;
        let write =
            |out: Option<&_>| key_file::write_public_key(out, &response.public_key, Form::new(self.der));
        blob_output::show_blob(
            session.format(),
            &response,
            "PublicKey",
            self.out.as_deref(),
            write,
        )
    }
}
