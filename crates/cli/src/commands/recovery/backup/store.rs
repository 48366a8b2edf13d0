//! `kmsctl backup list` and `kmsctl backup adopt`.

use clap::Args;
use kms_proto::admin::v1::{AdoptBackupStoreRequest, AdoptBackupStoreResponse, ListBackupsRequest};
use kms_text::escape_for_terminal;

use super::STORE_TIMEOUT;
use crate::confirm::confirm;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::Session;
use crate::{json as message, output, pages};

const HISTORY: &[Column] = &[
    ("history", "/Incarnation"),
    ("relation", "/Relation"),
    ("last log index", "/LastIndex"),
    ("last written", "/EndsAt"),
];

const BACKUPS: &[Column] = &[
    ("CREATED", "/MadeAt"),
    ("LOG INDEX", "/LogIndex"),
    ("KEYS", "/Keys"),
    ("BYTES", "/SizeBytes"),
    ("BACKUP", "/Location"),
];

pub(super) async fn list(session: &Session) -> Result<(), Failure> {
    let listed = session.admin(STORE_TIMEOUT)?.call(ListBackupsRequest {}).await?;
    let value = message::of(&listed);
    output::print(session.format(), &value, || {
        let mut parts = Vec::new();
        for history in pages::rows(&value, "Histories") {
            parts.push(output::record(history, HISTORY));
            parts.push(output::list(pages::rows(history, "Backups"), BACKUPS));
        }
        if parts.is_empty() {
            parts.push(format!(
                "{} has no readable backup of this region",
                listed.location
            ));
        }
        parts.extend(
            listed
                .unreadable
                .iter()
                .map(|error| format!("Unreadable: {error}")),
        );
        escape_for_terminal(&parts.join("\n\n")).to_string()
    })
}

/// Arguments of `kmsctl backup adopt`.
#[derive(Args, Debug)]
#[command(after_help = "\
If a mount is missing, mount it instead: the region then continues by itself. A takeover deletes no file of another
installation, but stops its backups, and a restore no longer asks about its keys.")]
pub(crate) struct Adopt {
    /// Adopt the store although another installation or a copy of this region has written to it
    #[arg(long)]
    take_over: bool,
    /// Only list the key material that would be given up
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Adopt {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let connection = session.admin(STORE_TIMEOUT)?;
        let call = async |dry_run| {
            let request = AdoptBackupStoreRequest {
                take_over: self.take_over,
                dry_run,
            };
            connection.call_with(Repeat::Unsafe, request).await
        };
        if self.take_over && !self.dry_run && !self.yes {
            confirm(&describe(&call(true).await?, "will adopt"), false)?;
        }
        let response = call(self.dry_run).await?;
        let verb = if self.dry_run {
            "would adopt"
        } else {
            "has adopted"
        };
        output::print(session.format(), &message::of(&response), || {
            describe(&response, verb)
        })
    }
}

fn describe(response: &AdoptBackupStoreResponse, verb: &str) -> String {
    let verb = if response.already_adopted && response.losses.is_empty() {
        "has already adopted"
    } else {
        verb
    };
    let mut lines = response.losses.clone();
    lines.push(format!("The region {verb} {}.", response.location));
    escape_for_terminal(&lines.join("\n")).to_string()
}
