//! `kmsctl kmip`: manages KMIP objects and clients. No command prints an object's value.

mod clients;
mod connection;
mod devices;
mod import;
mod transfer;

use std::time::Duration;

use clap::{Args, Subcommand};
use kms_proto::admin::v1;
use serde_json::Value;

use crate::failure::Failure;
use crate::floor::require_floor;
use crate::output::Column;
use crate::pages::Page;
use crate::session::Session;
use crate::{json as message, output, pages};

/// A node waits up to 20 seconds for another region to take the primary role.
const TIMEOUT: Duration = Duration::from_secs(40);

/// This many objects with the longest names fit into one gRPC message.
const PAGE_ROWS: i32 = 500;

/// The subcommands of `kmsctl kmip`.
#[derive(Debug, Subcommand)]
pub(crate) enum KmipCommand {
    /// Give databases and storage systems access to a scope
    #[command(subcommand)]
    Clients(clients::ClientsCommand),
    /// Admit appliances that keep a certificate of their own
    #[command(subcommand)]
    Devices(devices::DevicesCommand),
    /// List the objects in this region
    List(List),
    /// Show an object's state, names and copies
    Show {
        /// The object's Unique Identifier
        id: String,
    },
    /// Create an active AES key, for a client that finds its keys by name
    Create(Create),
    /// Copy objects from another KMIP server, with their identifiers, attributes and states
    Import(Box<import::Import>),
    /// Restore a destroyed object during its waiting period; run this in its primary region
    Recover {
        /// The object's Unique Identifier
        id: String,
        /// Also undo its revocation and make it Active, even if it was recovered before. A compromised key is refused
        #[arg(long)]
        activate: bool,
    },
    /// Request a copy of an object in another region; run this in its primary region
    Replicate {
        /// The object's Unique Identifier
        id: String,
        /// Region of the new copy
        region: String,
    },
    /// Make another region's copy the primary; run this in the current primary region
    Promote {
        /// The object's Unique Identifier
        id: String,
        /// Region of the new primary
        region: String,
    },
}

/// Arguments of `kmsctl kmip list`.
#[derive(Args, Debug)]
pub(crate) struct List {
    /// List only this scope
    scope: Option<String>,
    /// List only this account
    #[arg(long, value_name = "ID")]
    account: Option<String>,
    /// List only the objects that `kmsctl status` warns about
    #[arg(long)]
    problems: bool,
    #[command(flatten)]
    page: Page,
}

/// Arguments of `kmsctl kmip create`.
#[derive(Args, Debug)]
pub(crate) struct Create {
    /// Scope of the clients that use the key
    scope: String,
    /// The key's Name attribute, which must be unique in the scope
    name: String,
    /// Account of the scope [default: the only active account]
    #[arg(long, value_name = "ID")]
    account: Option<String>,
    /// Key size: 128, 192 or 256
    #[arg(long, default_value_t = 256)]
    bits: i32,
    /// Regions that get a copy, comma-separated, including this one [default: all paired regions]
    #[arg(long, value_delimiter = ',')]
    regions: Vec<String>,
}

const COLUMNS: &[Column] = &[
    ("ID", "/Id"),
    ("ACCOUNT", "/AccountId"),
    ("SCOPE", "/Scope"),
    ("NAMES", "/Names"),
    ("STATE", "/State"),
    ("PRIMARY", "/PrimaryRegion"),
    ("PROBLEMS", "/Problems"),
    ("IMPORTED AS", "/ImportedIdentifier"),
];

const LINES: &[Column] = &[
    ("ID", "/Object/Id"),
    ("Imported as", "/Object/ImportedIdentifier"),
    ("Account", "/Object/AccountId"),
    ("Scope", "/Object/Scope"),
    ("Names", "/Object/Names"),
    ("Type", "/Object/ObjectType"),
    ("Bytes", "/Object/LengthBytes"),
    ("State", "/Object/State"),
    ("Created", "/Object/CreationDate"),
    ("Destroyed", "/Object/DestroyDate"),
    ("Erased here after", "/Object/DeletionDate"),
    ("Attributes", "/Object/AttributeNames"),
    ("Copies", "/Object/Copies"),
    ("Problems", "/Object/Problems"),
];

impl KmipCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let response = match self {
            Self::Clients(clients::ClientsCommand::Add(add)) => return Box::pin(add.run(session)).await,
            Self::Devices(command) => return Box::pin(command.run(session)).await,
            Self::Import(import) => return Box::pin(import.run(session.format())).await,
            Self::List(list) => return Box::pin(list.run(session)).await,
            Self::Show { id } => {
                let admin = session.admin(TIMEOUT)?;
                let request = v1::DescribeKmipObjectRequest { id: id.clone() };
                message::of(&admin.call(request).await?)
            }
            Self::Create(create) => {
                let admin = session.admin(TIMEOUT)?;
                let request = v1::CreateKmipObjectRequest {
                    account_id: create.account.clone(),
                    scope: create.scope.clone(),
                    name: create.name.clone(),
                    bits: create.bits,
                    regions: create.regions.clone(),
                };
                message::of(&admin.call(request).await?)
            }
            Self::Recover { id, activate } => recover(session, id, *activate).await?,
            Self::Replicate { id, region } => {
                let admin = session.admin(TIMEOUT)?;
                let request = v1::ReplicateKmipObjectRequest {
                    id: id.clone(),
                    region: region.clone(),
                };
                message::of(&admin.call(request).await?)
            }
            Self::Promote { id, region } => {
                let admin = session.admin(TIMEOUT)?;
                let request = v1::PromoteKmipObjectRequest {
                    id: id.clone(),
                    region: region.clone(),
                };
                message::of(&admin.call(request).await?)
            }
        };

        output::print(session.format(), &response, || output::record(&response, LINES))
    }
}

/// Recovers an object, and returns the response as JSON.
async fn recover(session: &Session, id: &str, activate: bool) -> Result<Value, Failure> {
    let admin = session.admin(TIMEOUT)?;
    if activate {
        require_floor(&admin).await?;
    }

    let request = v1::RecoverKmipObjectRequest {
        id: id.to_owned(),
        activate,
    };
    let response = admin.call(request).await?;

    for name in &response.dropped_names {
        output::print_stderr(&format!(
            "note: the object has lost the name {name:?}, which another object has taken."
        ));
    }
    Ok(message::of(&response))
}

impl List {
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let admin = session.admin(TIMEOUT)?;
        let response = self
            .page
            .fetch("Objects", async |limit: Option<i32>, marker| {
                let request = v1::ListKmipObjectsRequest {
                    limit: limit.or(Some(PAGE_ROWS)),
                    marker,
                    account_id: self.account.clone(),
                    scope: self.scope.clone(),
                    only_problems: self.problems,
                };
                Ok(message::of(&admin.call(request).await?))
            })
            .await?;
        output::print(session.format(), &response, || {
            output::list(pages::rows(&response, "Objects"), COLUMNS)
        })
    }
}
