//! `kmsctl encapsulate`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::EncapsulateRequest;
use zeroize::Zeroizing;

use crate::blob_output::{Part, Parts};
use crate::failure::Failure;
use crate::json;
use crate::output::Column;
use crate::payload::{self, Encoding};
use crate::session::Session;

/// Arguments of `kmsctl encapsulate`.
#[derive(Args, Debug)]
#[command(after_help = "\
A caller with permission to decapsulate with the key can recover the same secret from the encapsulation.

Example:
  kmsctl encapsulate alias/channel --shared-secret-out secret.bin --ciphertext-out secret.enc")]
pub(crate) struct Encapsulate {
    /// Key ID, key ARN, alias name or alias ARN
    key: String,
    /// Write the shared secret to this file (binary, mode 0600), or as base64 to standard output with -
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    shared_secret_out: Option<PathBuf>,
    /// Write the encapsulation to this file [default: print it in the response]
    #[arg(long, value_name = "FILE")]
    ciphertext_out: Option<PathBuf>,
    /// Write binary instead of base64 (a shared secret in a file is always binary)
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

const LINES: &[Column] = &[
    ("key", "/KeyId"),
    ("algorithm", "/EncapsulationAlgorithm"),
    ("encapsulation", "/SharedSecretCiphertextBlob"),
];

impl Encapsulate {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let parts = Parts::new(self.parts())?;
        let request = EncapsulateRequest {
            key_id: self.key.clone(),
            encapsulation_algorithm: self.algorithm.clone(),
            grant_tokens: self.grant_tokens.clone(),
            dry_run: self.dry_run.then_some(true),
        };
        let mut response = session.kms()?.call(request).await?;
        let secret = Zeroizing::new(std::mem::take(&mut response.shared_secret));
        // Write the encapsulation first: without it, the other party cannot recover the secret.
        if let Some(path) = &self.ciphertext_out {
            let blob = &response.shared_secret_ciphertext_blob;
            payload::write_blob(Some(path), blob, Encoding::new(self.raw))?;
        }
        if let Some(path) = &self.shared_secret_out {
            payload::place_secret(path, &secret, Encoding::new(self.raw))?;
        }
        parts.show_rest(session.format(), json::of(&response), LINES)
    }

    /// Lists the blobs of the response. Only a dry run may omit the destination of the secret.
    fn parts(&self) -> Vec<Part<'_>> {
        let secret = self.shared_secret_out.as_deref().map(|path| Part {
            member: "SharedSecret",
            option: "--shared-secret-out",
            destination: Some(path),
        });
        let ciphertext = Part {
            member: "SharedSecretCiphertextBlob",
            option: "--ciphertext-out",
            destination: self.ciphertext_out.as_deref(),
        };
        secret.into_iter().chain([ciphertext]).collect()
    }
}
