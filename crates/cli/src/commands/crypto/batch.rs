//! `kmsctl batch`: streams JSON Lines through the batch operations.
//!
//! A thread reads the `lines` of the input and groups them into batches (`reader`). A few batches at a time
//! are sent, and retried until each item has its outcome (`sender`). The results are written in input order
//! (`destination`). Bounded queues connect these stages, so memory use does not depend on the input's size.

mod destination;
mod entry;
mod lines;
mod operation;
mod progress;
mod reader;
mod sender;
mod stream;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kms_proto::kms::v1::{
    BatchDecryptRequest, BatchEncryptRequest, BatchGenerateDataKeyRequest, BatchReEncryptRequest,
};

use self::destination::Destination;
use self::entry::{Content, LineFormat};
use self::operation::Operation;
use self::progress::Progress;
use self::reader::Source;
use self::sender::Sender;
use crate::failure::Failure;
use crate::parse;
use crate::session::Session;

/// The notes at the end of `kmsctl batch --help`.
pub(crate) const HELP: &str = "\
Each line of the input is a JSON object. Blobs are base64. The member Id may hold any value, and is copied to
the result. Each result is one line, in input order, with the number of its input line in Line. A line that
fails has ErrorCode and ErrorMessage, and does not affect the others. Blank lines are skipped.

The output of one command is valid input for its inverse. A summary is printed to standard error, and the
exit status is 11 if any line failed. See docs/guides/batches.md.";

/// The subcommands of `kmsctl batch`.
#[derive(Debug, Subcommand)]
pub(crate) enum BatchCommand {
    /// Encrypt the Plaintext of each line
    #[command(
        after_help = r#"Input:  {"Id":7,"Plaintext":"c2VjcmV0","EncryptionContext":{"tenant":"a"}}
Output: {"Line":1,"Id":7,"CiphertextBlob":"...","EncryptionContext":{"tenant":"a"}}

Example:
  kmsctl batch encrypt alias/orders --in plain.jsonl --out encrypted.jsonl"#
    )]
    Encrypt(Encrypt),
    /// Decrypt the CiphertextBlob of each line
    #[command(
        after_help = r#"Input:  {"Id":7,"CiphertextBlob":"...","EncryptionContext":{"tenant":"a"}}
Output: {"Line":1,"Id":7,"Plaintext":"c2VjcmV0","EncryptionContext":{"tenant":"a"}}

Example:
  kmsctl batch decrypt --in encrypted.jsonl --out plain.jsonl"#
    )]
    Decrypt(Decrypt),
    /// Re-encrypt the CiphertextBlob of each line under another key or encryption context
    #[command(
        after_help = r#"Input:  {"Id":7,"CiphertextBlob":"...","EncryptionContext":{"tenant":"a"}}
Output: {"Line":1,"Id":7,"CiphertextBlob":"...","EncryptionContext":{"tenant":"a"}}

A ciphertext keeps its encryption context, unless its line has a DestinationEncryptionContext or
--destination-encryption-context is given. The plaintexts never leave the service.

Example:
  kmsctl batch re-encrypt --to alias/new --in old.jsonl --out new.jsonl"#
    )]
    ReEncrypt(ReEncrypt),
    /// Generate a data key for each line, in plaintext and encrypted
    #[command(after_help = r#"Input:  {"Id":7,"EncryptionContext":{"tenant":"a"}}
Output: {"Line":1,"Id":7,"Plaintext":"...","CiphertextBlob":"...","EncryptionContext":{"tenant":"a"}}

Example:
  kmsctl batch data-key alias/orders --in tenants.jsonl --out keys.jsonl"#)]
    DataKey(DataKey),
}

/// Arguments of `kmsctl batch encrypt`.
#[derive(Args, Debug)]
pub(crate) struct Encrypt {
    /// Key ID, key ARN, alias name or alias ARN
    key: String,
    /// Read each Plaintext as text instead of base64
    #[arg(long)]
    text: bool,
    /// SYMMETRIC_DEFAULT, or RSAES_OAEP_SHA_1 or RSAES_OAEP_SHA_256 for an RSA key [default:
    /// SYMMETRIC_DEFAULT]
    #[arg(long)]
    algorithm: Option<String>,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `kmsctl batch decrypt`.
#[derive(Args, Debug)]
pub(crate) struct Decrypt {
    /// Decrypt only with this key (key ID, key ARN, alias name or alias ARN); required for RSA keys
    #[arg(long)]
    key: Option<String>,
    /// Write each Plaintext as text instead of base64; a plaintext that is not UTF-8 fails
    #[arg(long)]
    text: bool,
    /// Algorithm that was used to encrypt [default: SYMMETRIC_DEFAULT]
    #[arg(long)]
    algorithm: Option<String>,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `kmsctl batch re-encrypt`.
#[derive(Args, Debug)]
pub(crate) struct ReEncrypt {
    /// Destination key: key ID, key ARN, alias name or alias ARN
    #[arg(long, value_name = "KEY")]
    to: String,
    /// Decrypt only with this source key; required for RSA keys
    #[arg(long, value_name = "KEY")]
    from: Option<String>,
    /// Pair of the encryption context that replaces the existing one; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::pair)]
    destination_encryption_context: Vec<(String, String)>,
    /// Algorithm of the existing ciphertexts [default: SYMMETRIC_DEFAULT]
    #[arg(long, value_name = "ALGORITHM")]
    source_algorithm: Option<String>,
    /// Algorithm for the new ciphertexts [default: SYMMETRIC_DEFAULT]
    #[arg(long, value_name = "ALGORITHM")]
    destination_algorithm: Option<String>,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `kmsctl batch data-key`.
#[derive(Args, Debug)]
pub(crate) struct DataKey {
    /// Symmetric key that encrypts the data keys: key ID, key ARN, alias name or alias ARN
    key: String,
    /// Type of the data keys: AES_256 or AES_128 [default: AES_256]
    #[arg(long, conflicts_with = "bytes")]
    spec: Option<String>,
    /// Length of each data key in bytes, 1 to 1024, instead of --spec
    #[arg(long)]
    bytes: Option<i32>,
    #[command(flatten)]
    common: Common,
}

/// The arguments that all batch commands have.
#[derive(Args, Debug)]
struct Common {
    /// JSON Lines file to read; - is standard input
    #[arg(long = "in", default_value = "-", value_name = "FILE")]
    input: PathBuf,
    /// File to create (mode 0600), named FILE.partial until it is complete [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Pair to add to the EncryptionContext of every input line; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse::pair)]
    encryption_context: Vec<(String, String)>,
    /// Start at this line of the input, to resume a run that stopped
    #[arg(long, default_value_t = 1, value_name = "LINE")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    from_line: u64,
    /// Retry throttled items and unavailable nodes until nothing has succeeded for this long
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse::duration)]
    retry_for: Duration,
    /// Grant token; may be repeated
    #[arg(long = "grant-token", value_name = "TOKEN")]
    grant_tokens: Vec<String>,
    /// Only check the input, permissions and parameters; a line that would succeed has the ErrorCode
    /// DryRunOperationException
    #[arg(long, conflicts_with = "out")]
    dry_run: bool,
}

impl BatchCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let common = self.common();
        let format = self.line_format()?;
        let sender = Sender::new(session.kms()?, self.operation(), common.retry_for);
        let source = Source::open(&common.input)?;
        let destination = Destination::create(common.out.as_deref())?;
        let has_terminal_to_itself = !source.is_terminal() && !destination.is_terminal();
        let progress = Progress::new(session.format(), source.length(), has_terminal_to_itself);
        let run = stream::Run {
            is_text: format.is_text,
            next_line: common.from_line,
            destination,
            progress,
        };
        run.process(source.start(format, common.from_line), sender).await
    }

    fn common(&self) -> &Common {
        match self {
            Self::Encrypt(command) => &command.common,
            Self::Decrypt(command) => &command.common,
            Self::ReEncrypt(command) => &command.common,
            Self::DataKey(command) => &command.common,
        }
    }

    fn line_format(&self) -> Result<LineFormat, Failure> {
        let (content, is_text) = match self {
            Self::Encrypt(command) => (Content::Plaintext, command.text),
            Self::Decrypt(command) => (Content::Ciphertext, command.text),
            Self::ReEncrypt(command) => {
                let added = parse::encryption_context(&command.destination_encryption_context)?;
                (Content::CiphertextAndDestination(added), false)
            }
            Self::DataKey(_) => (Content::Nothing, false),
        };
        Ok(LineFormat {
            content,
            is_text,
            added_context: parse::encryption_context(&self.common().encryption_context)?,
        })
    }

    fn operation(&self) -> Operation {
        let grant_tokens = self.common().grant_tokens.clone();
        let dry_run = self.common().dry_run.then_some(true);
        match self {
            Self::Encrypt(command) => Operation::Encrypt(BatchEncryptRequest {
                key_id: command.key.clone(),
                encryption_algorithm: command.algorithm.clone(),
                grant_tokens,
                dry_run,
                ..Default::default()
            }),
            Self::Decrypt(command) => Operation::Decrypt(BatchDecryptRequest {
                key_id: command.key.clone(),
                encryption_algorithm: command.algorithm.clone(),
                grant_tokens,
                dry_run,
                ..Default::default()
            }),
            Self::ReEncrypt(command) => Operation::ReEncrypt(BatchReEncryptRequest {
                destination_key_id: command.to.clone(),
                source_key_id: command.from.clone(),
                source_encryption_algorithm: command.source_algorithm.clone(),
                destination_encryption_algorithm: command.destination_algorithm.clone(),
                grant_tokens,
                dry_run,
                ..Default::default()
            }),
            Self::DataKey(command) => Operation::GenerateDataKey(BatchGenerateDataKeyRequest {
                key_id: command.key.clone(),
                number_of_bytes: command.bytes,
                key_spec: match command.bytes {
                    Some(_) => None,
                    None => Some(command.spec.clone().unwrap_or_else(|| "AES_256".to_owned())),
                },
                grant_tokens,
                dry_run,
                ..Default::default()
            }),
        }
    }
}
