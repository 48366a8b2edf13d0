//! `kmsctl sign`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::SignRequest;

use crate::failure::Failure;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{blob_output, input};

/// Arguments of `kmsctl sign`.
#[derive(Args, Debug)]
#[command(after_help = "\
With --output json and without --out, the signature is the Signature member of the response. To sign more
than 4,096 bytes, sign their digest. OpenSSL can verify a --raw signature with the key from
`kmsctl public-key`.

Example:
  openssl dgst -sha256 -binary release.tar |
    kmsctl sign alias/release --algorithm ECDSA_SHA_256 --message-type DIGEST --raw --out release.sig")]
pub(crate) struct Sign {
    /// Key ID, key ARN, alias name or alias ARN
    key: String,
    /// Signing algorithm: RSASSA_PSS_SHA_256, RSASSA_PKCS1_V1_5_SHA_256 or ECDSA_SHA_256 (each also with _384
    /// or _512), ED25519_SHA_512, ED25519_PH_SHA_512 or ML_DSA_SHAKE_256
    #[arg(long)]
    algorithm: String,
    /// Type of the input: RAW (the message), DIGEST (its hash), PRE_HASH (its SHA-512 hash, for
    /// ED25519_PH_SHA_512) or EXTERNAL_MU (its ML-DSA message representative) [default: RAW]
    #[arg(long, value_name = "TYPE")]
    message_type: Option<String>,
    /// File with the message or digest, 1 to 4,096 bytes; - is standard input
    #[arg(long = "in", default_value = "-", value_name = "FILE")]
    input: PathBuf,
    /// Write the signature to this file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write the signature as binary instead of base64
    #[arg(long)]
    raw: bool,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check permissions and parameters; do not run the operation
    #[arg(long)]
    dry_run: bool,
}

impl Sign {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = SignRequest {
            key_id: self.key.clone(),
            message: payload::read_plain(&self.input, &input::SIGNED_MESSAGE)?.to_vec(),
            message_type: self.message_type.clone(),
            grant_tokens: self.grant_tokens.clone(),
            signing_algorithm: self.algorithm.clone(),
            dry_run: self.dry_run.then_some(true),
        };
        let response = session.kms()?.call(request).await?;
        let write = |out: Option<&_>| payload::write_blob(out, &response.signature, Encoding::new(self.raw));
        blob_output::show_blob(
            session.format(),
            &response,
            "Signature",
            self.out.as_deref(),
            write,
        )
    }
}
