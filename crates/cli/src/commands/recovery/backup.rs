//! `kmsctl backup`: creates and verifies backup files.

use std::fs::File;
use std::io::{BufReader, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use kms_backup::{Checked, FRAME_BYTES_MAX, check};
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::{BackupPiece, CreateBackupRequest};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tonic::Streaming;

use crate::atomic_file::{AtomicFile, cannot_write};
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::Session;
use crate::{json as message, output};

/// The time limit for the backup stream to start.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Commands on backups.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up the region's state to a file while the region keeps serving requests
    #[command(after_help = "\
The backup can be decrypted only with the region's current root key. It carries that key's seals, but never a
root key file, so keep the shares, the passphrase or that file as well. `kmsd restore` restores a region from it.

Example:
  kmsctl -c us-east-1 backup create --out us-east-1.backup")]
    Create {
        /// File to create; it must not exist, and appears only when it is complete
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Verify that a backup is complete and signed by its region
    #[command(after_help = "\
This needs no root key. To check that the contents can also be decrypted, run `kmsd verify-backup`.
Exits with status 8 if the backup is damaged.")]
    Verify {
        /// Backup file
        file: PathBuf,
    },
}

const BACKUP: &[Column] = &[
    ("region", "/Region"),
    ("cluster", "/Cluster"),
    ("created at", "/MadeAt"),
    ("keys", "/Keys"),
    ("rows", "/Rows"),
    ("size (B)", "/Bytes"),
    ("state hash", "/StateHash"),
    ("feature level", "/FeatureLevel"),
    ("signed by", "/SigningKeySha256"),
    ("root key", "/RootKeyId"),
    ("opened by", "/OpenedBy"),
];

impl BackupCommand {
    /// Runs the command. Only `create` contacts the region.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let checked = match self {
            Self::Create { out } => create(session, out).await?,
            Self::Verify { file } => check_file(file)?,
        };
        let value = summary_json(&checked);
        output::print(session.format(), &json!({ "Backup": value }), || {
            output::record(&value, BACKUP)
        })
    }
}

/// Downloads a backup and verifies it before moving it to `out`. Returns the result of the verification.
async fn create(session: &Session, out: &Path) -> Result<Checked, Failure> {
    let file = AtomicFile::create(out, ".backup-")?;
    let mut writer = file.writer();
    let connection = session.admin(TIMEOUT)?;
    let send = async |channel, request| {
        let client = AdminClient::new(channel).max_decoding_message_size(2 * FRAME_BYTES_MAX);
        { client }.create_backup(request).await
    };
    let mut pieces: Streaming<BackupPiece> = connection
        .call(Repeat::Reads, CreateBackupRequest {}, send)
        .await?;
    let broken = |status| Failure::from_status(&status, "the node", "", Repeat::Reads);
    while let Some(piece) = pieces.message().await.map_err(broken)? {
        writer.write_all(&piece.data).map_err(cannot_write(out))?;
    }
    let checked = check_file(file.path())?;
    file.finish()?;
    Ok(checked)
}

fn check_file(path: &Path) -> Result<Checked, Failure> {
    let file = File::open(path).map_err(Failure::local(format!("cannot read {}", path.display())))?;
    check(BufReader::new(file)).map_err(|damage| Failure::Damaged(format!("{}: {damage}", path.display())))
}

fn summary_json(checked: &Checked) -> Value {
    let head = &checked.head;
    let (seconds, millis) = (head.made_at_ms / 1_000, head.made_at_ms % 1_000);
    let seals = kms_seal::decode_seals(&head.seals).unwrap_or_default();
    let ways = seals.iter().map(|seal| format!("{seal} ({})", seal.detail()));
    let ways: Vec<String> = ways.chain(["a root key file with that key".to_owned()]).collect();
    let seals = seals.iter().map(
        |seal| json!({ "Name": seal.name.as_str(), "Provider": seal.provider().as_str(), "Detail": seal.detail() }),
    );
    json!({
        "Region": head.region,
        "Cluster": head.cluster,
        "MadeAt": message::time(
            i64::try_from(seconds).unwrap_or(i64::MAX),
            i32::try_from(millis).unwrap_or_default() * 1_000_000,
        ),
        "Keys": head.keys,
        "Rows": checked.rows,
        "Bytes": checked.bytes,
        "LogIndex": head.log_index,
        "StateHash": base16ct::lower::encode_string(&head.state_hash),
        "RootKeyId": head.root_key_id().map(|id| id.to_string()),
        "Seals": seals.collect::<Vec<_>>(),
        "OpenedBy": ways.join(", or "),
        "FeatureLevel": head.feature_level,
        "SoftwareVersion": head.software_version,
        "SigningKeySha256": base16ct::lower::encode_string(&Sha256::digest(&head.signing_public)),
    })
}
