//! `kmsctl backup`: creates, verifies and requires backups, and recovers keys from them.

mod recover_key;
mod rehearsals;
mod store;

use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use kms_backup::{Checked, Damage, FRAME_BYTES_MAX, check};
use kms_object_store::{Download, Location, Patience, Settings};
use kms_proto::admin::v1::{RequireBackupRequest, StoreBackupRequest};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::confirm::confirm;
use crate::connection::Repeat;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::output::Column;
use crate::output_file::{cannot_write, start_large};
use crate::progress::ProgressLines;
use crate::session::Session;
use crate::{json as message, output};

/// The time limit for the backup stream to start, and for changing whether backups are required.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit for a node to store a backup or report progress. The node responds after two minutes at most.
const STORE_TIMEOUT: Duration = Duration::from_secs(135);

/// Commands on backups.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up the region's state to a file or to the backup store, while the region keeps serving requests
    #[command(after_help = "\
The backup can be decrypted only with the region's current root key. It carries that key's seals, but never a
root key file, so keep the shares, the passphrase or that file as well. `kmsd restore` restores a region from it.

Examples:
  kmsctl -c us-east-1 backup create --out us-east-1.backup
  kmsctl -c us-east-1 backup create --to-store")]
    Create {
        /// File to create; it must not exist, and appears only when it is complete
        #[arg(long, value_name = "FILE", required_unless_present = "to_store")]
        out: Option<PathBuf>,
        /// Let a node write it to the folder or bucket of the scheduled backups
        #[arg(long, conflicts_with = "out")]
        to_store: bool,
    },
    /// List the backups in the region's store, by history
    #[command(after_help = "\
Each restore starts a new history. Its relation to the region is `own`, `ancestor`, `abandoned`, or `other` if it
may have keys that the region lacks. If no node runs, use `kmsd list-backups`.")]
    List,
    /// List the rehearsals of a restore, including those that failed, newest first
    Rehearsals(rehearsals::Rehearsals),
    /// Make the configured folder or bucket the region's backup store, after you have moved or emptied it
    Adopt(store::Adopt),
    /// Bring back a deleted key from the backup store, while the region keeps serving requests
    RecoverKey(recover_key::RecoverKey),
    /// Set whether new key material is used only once the backup store or another region has it
    #[command(after_help = "\
With `on`, no key that was ever used is lost with the region's disks. While the store is down, existing keys keep
working and new keys wait. It needs a bucket, or a shared folder with backup.create_folder = false.")]
    Require {
        /// The new setting
        #[arg(value_parser = ["on", "off"])]
        setting: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Verify that a backup is complete and matches its signature
    #[command(after_help = "\
This needs no root key. To check that the contents can also be decrypted, run `kmsd verify-backup`.
Exits with status 8 if the backup is damaged.")]
    Verify {
        /// Backup file, or s3://BUCKET/PREFIX/NAME
        backup: Location,
        /// For a backup in a bucket: a TOML file with an `[object_store]` section, such as a node's kmsd.toml
        #[arg(long, value_name = "FILE")]
        object_store: Option<PathBuf>,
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

const STORED: &[Column] = &[
    ("backup", "/Location"),
    ("size (B)", "/SizeBytes"),
    ("written by node", "/NodeId"),
];

const REQUIRED: &[Column] = &[
    ("backups required", "/Required"),
    ("covered index", "/CoveredIndex"),
];

impl BackupCommand {
    /// Runs the command. `verify` does not contact the region.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let checked = match self {
            Self::Create { out: Some(out), .. } => create(session, out).await?,
            Self::Create { out: None, .. } => return store(session).await,
            Self::List => return store::list(session).await,
            Self::Rehearsals(rehearsals) => return Box::pin(rehearsals.run(session)).await,
            Self::Adopt(adopt) => return Box::pin(adopt.run(session)).await,
            Self::RecoverKey(recover) => return Box::pin(recover.run(session)).await,
            Self::Require { setting, yes } => return require(session, setting == "on", *yes).await,
            Self::Verify { backup, object_store } => verify(backup, object_store.as_deref()).await?,
        };
        let value = summary_json(&checked);
        output::print(session.format(), &json!({ "Backup": value }), || {
            output::record(&value, BACKUP)
        })
    }
}

/// Downloads a backup and verifies it before moving it to `out`. Returns the result of the verification.
async fn create(session: &Session, out: &Path) -> Result<Checked, Failure> {
    let file = start_large(out)?;
    let mut writer = kms_backup::PeriodicSyncWriter::new(file.file());

    let connection = session.admin(TIMEOUT)?;
    let mut pieces = connection.stream_backup(2 * FRAME_BYTES_MAX).await?;
    let broken = |status| Failure::from_status(&status, "the node", "", Repeat::Reads);
    let mut bytes = 0;
    let mut progress = ProgressLines::start();
    while let Some(piece) = pieces.next().await.map_err(broken)? {
        writer.write_all(&piece.data).map_err(cannot_write(out))?;

        bytes += piece.data.len();
        progress.report(&format!("downloading the backup: {} MiB so far", bytes >> 20));
    }

    let checked = check_file(file.temporary_path())?;
    file.create().map_err(cannot_write(out))?;
    Ok(checked)
}

/// Has a node write a backup to its configured location.
async fn store(session: &Session) -> Result<(), Failure> {
    let connection = session.admin(STORE_TIMEOUT)?;
    let stored = connection
        .call_with_progress(StoreBackupRequest {}, output::print_stderr)
        .await;
    let stored = stored.map_err(|failure| match failure.exit_code() {
        // The general advice for these is to repeat the request id, which has no effect on this call.
        ExitCode::Unavailable if !matches!(failure, Failure::Unreachable { .. }) => {
            Failure::BackupNotStored(failure.to_string())
        }
        _ => failure,
    })?;
    let value = message::of(&stored);
    output::print(session.format(), &json!({ "Backup": value }), || {
        let warning = stored
            .warning
            .iter()
            .map(|warning| format!("\nWarning: {warning}"));
        output::record(&value, STORED) + &warning.collect::<String>()
    })
}

async fn require(session: &Session, required: bool, yes: bool) -> Result<(), Failure> {
    let question =
        "New keys will be used before they are backed up, and can be lost with the region's disks.";
    confirm(question, yes || required)?;
    let connection = session.admin(TIMEOUT)?;
    let request = RequireBackupRequest { required };
    let response = if required {
        // A retry would wait for the store again, and end in a timeout that hides the reason.
        connection
            .call_with_progress(request, output::print_stderr)
            .await?
    } else {
        connection.call(request).await?
    };
    let value = message::of(&response);
    output::print(session.format(), &value, || output::record(&value, REQUIRED))
}

async fn verify(backup: &Location, object_store: Option<&Path>) -> Result<Checked, Failure> {
    let usage = |text: &str| Failure::Usage(text.to_owned());
    let settings = match (backup, object_store) {
        (Location::Folder(file), None) => return check_file(file),
        (Location::Folder(_), Some(_)) => {
            return Err(usage("--object-store applies only to an s3:// backup"));
        }
        (_, None) => return Err(usage("an s3:// backup needs --object-store FILE")),
        (_, Some(file)) => Settings::load(file).map_err(|error| usage(&error.to_string()))?,
    };
    let failed = || Failure::local("the backup was not verified");
    let patience = Patience {
        limit: TIMEOUT,
        report: output::print_stderr,
    };
    let download = Box::pin(Download::open(backup, Some(&settings), Some(patience))).await;
    let download = download.map_err(io::Error::other).map_err(failed())?;
    let checked = tokio::task::spawn_blocking(move || check(download)).await;
    match checked.map_err(io::Error::other).map_err(failed())? {
        Ok(checked) => Ok(checked),
        // An interrupted download says nothing about the backup.
        Err(Damage::Io(error)) => Err(failed()(error)),
        Err(damage) => Err(Failure::Damaged(format!("{backup}: {damage}"))),
    }
}

fn check_file(path: &Path) -> Result<Checked, Failure> {
    let file = File::open(path).map_err(Failure::local(format!("cannot read {}", path.display())))?;
    check(BufReader::new(file)).map_err(|damage| Failure::Damaged(format!("{}: {damage}", path.display())))
}

fn summary_json(checked: &Checked) -> Value {
    let head = &checked.head;
    let seconds = head.made_at_ms / 1_000;
    let millis = head.made_at_ms % 1_000;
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
