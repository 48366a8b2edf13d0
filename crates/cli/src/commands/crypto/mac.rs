//! `kmsctl mac`: message authentication codes.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kms_proto::kms::v1::{GenerateMacRequest, VerifyMacRequest};

use crate::failure::Failure;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{blob_output, input, json, output};

/// Commands on MACs.
#[derive(Debug, Subcommand)]
pub(crate) enum MacCommand {
    /// Generate the MAC of a message
    Generate(GenerateMac),
    /// Verify the MAC of a message
    Verify(VerifyMac),
}

/// The arguments shared by `mac generate` and `mac verify`.
#[derive(Args, Debug)]
struct Authenticated {
    /// Key ID, key ARN, alias name or alias ARN
    key: String,
    /// MAC algorithm: HMAC_SHA_224, HMAC_SHA_256, HMAC_SHA_384 or HMAC_SHA_512
    #[arg(long)]
    algorithm: String,
    /// File with the message, 1 to 4,096 bytes; - is standard input
    #[arg(long = "in", default_value = "-", value_name = "FILE")]
    input: PathBuf,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
}

/// Arguments of `kmsctl mac generate`.
#[derive(Args, Debug)]
#[command(after_help = "\
With --output json and without --out, the MAC is the Mac member of the response.

Example:
  kmsctl mac generate alias/cookies --algorithm HMAC_SHA_256 --in cookie --out cookie.mac")]
pub(crate) struct GenerateMac {
    #[command(flatten)]
    authenticated: Authenticated,
    /// Write the MAC to this file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write the MAC as binary instead of base64
    #[arg(long)]
    raw: bool,
    /// Only check permissions and parameters; do not run the operation
    #[arg(long)]
    dry_run: bool,
}

/// Arguments of `kmsctl mac verify`.
#[derive(Args, Debug)]
#[command(after_help = "\
Exits with status 0 if the MAC is valid and 8 if it is not. With any other status, or with --dry-run, the
MAC was not verified.

Example:
  kmsctl mac verify alias/cookies --algorithm HMAC_SHA_256 --in cookie --mac cookie.mac")]
pub(crate) struct VerifyMac {
    #[command(flatten)]
    authenticated: Authenticated,
    /// File with the MAC, as base64; - is standard input
    #[arg(long, value_name = "FILE")]
    mac: PathBuf,
    /// Read the MAC as binary instead of base64
    #[arg(long)]
    raw: bool,
    /// Only check permissions and parameters; do not verify the MAC
    #[arg(long)]
    dry_run: bool,
}

impl MacCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Generate(arguments) => generate(session, arguments).await,
            Self::Verify(arguments) => verify(session, arguments).await,
        }
    }
}

async fn generate(session: &Session, arguments: &GenerateMac) -> Result<(), Failure> {
    let Authenticated {
        key,
        algorithm,
        input,
        grant_tokens,
    } = &arguments.authenticated;
    let request = GenerateMacRequest {
        message: payload::read_plain(input, &input::AUTHENTICATED_MESSAGE)?.to_vec(),
        key_id: key.clone(),
        mac_algorithm: algorithm.clone(),
        grant_tokens: grant_tokens.clone(),
        dry_run: arguments.dry_run.then_some(true),
    };
    let response = session.kms()?.call(request).await?;
    let write = |out: Option<&_>| payload::write_blob(out, &response.mac, Encoding::new(arguments.raw));
    blob_output::show_blob(
        session.format(),
        &response,
        "Mac",
        arguments.out.as_deref(),
        write,
    )
}

async fn verify(session: &Session, arguments: &VerifyMac) -> Result<(), Failure> {
    let Authenticated {
        key,
        algorithm,
        input,
        grant_tokens,
    } = &arguments.authenticated;
    payload::not_both_from_standard_input([("--in", input), ("--mac", &arguments.mac)])?;
    let request = VerifyMacRequest {
        message: payload::read_plain(input, &input::AUTHENTICATED_MESSAGE)?.to_vec(),
        key_id: key.clone(),
        mac_algorithm: algorithm.clone(),
        mac: payload::read_blob(&arguments.mac, &input::MAC, Encoding::new(arguments.raw))?,
        grant_tokens: grant_tokens.clone(),
        dry_run: arguments.dry_run.then_some(true),
    };
    let response = session.kms()?.call(request).await?;
    // The service reports an invalid MAC as an error. Still check the flag, so that a script never mistakes
    // an incomplete response for success.
    if !response.mac_valid {
        return Err(Failure::Incomplete("MacValid"));
    }
    output::print(session.format(), &json::of(&response), || {
        "the MAC is valid".to_owned()
    })
}
