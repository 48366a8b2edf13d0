//! `kmsctl key-stores`: manages custom key stores, whose keys are in HSMs or behind an XKS proxy.

mod connect;
mod orphans;
mod settings;
mod status;

use clap::Subcommand;
use kms_proto::kms::v1::{
    CustomKeyStoresListEntry, DeleteCustomKeyStoreRequest, DescribeCustomKeyStoresRequest,
    DisconnectCustomKeyStoreRequest,
};

use crate::actions::key_stores::{describe, id_of};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::Column;
use crate::pages::{self, Page};
use crate::session::Session;
use crate::{json, output};

/// Commands on custom key stores.
#[derive(Debug, Subcommand)]
pub(crate) enum KeyStoresCommand {
    /// Create a key store for a cluster of HSMs or for an XKS proxy
    Create(Box<settings::Create>),
    /// List the account's key stores in this region
    List {
        #[command(flatten)]
        page: Page,
    },
    /// Show a key store's settings and connection state
    Describe {
        /// ID or name of the key store
        key_store: String,
    },
    /// Change a key store's name, settings, password or credential
    Update(Box<settings::Update>),
    /// Connect a key store, and wait for the outcome
    Connect(connect::Connect),
    /// Disconnect a key store; its keys are unavailable on all nodes once the command returns
    Disconnect {
        /// ID or name of the key store
        key_store: String,
    },
    /// Delete a disconnected key store that has no keys
    Delete {
        /// ID or name of the key store
        key_store: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Show what every node reports about the key stores and their HSMs or proxies
    Status(status::Status),
    /// List objects in the HSMs of a key store that belong to no key
    Orphans(orphans::Orphans),
}

const LIST: &[Column] = &[
    ("ID", "/CustomKeyStoreId"),
    ("NAME", "/CustomKeyStoreName"),
    ("TYPE", "/CustomKeyStoreType"),
    ("STATE", "/ConnectionState"),
    ("ERROR CODE", "/ConnectionErrorCode"),
];

const STORE: &[Column] = &[
    ("id", "/CustomKeyStoreId"),
    ("name", "/CustomKeyStoreName"),
    ("type", "/CustomKeyStoreType"),
    ("state", "/ConnectionState"),
    ("error code", "/ConnectionErrorCode"),
    ("cause", "/ConnectionErrorDetail"),
    ("created", "/CreationDate"),
    ("restored from a backup", "/Restored"),
    ("HSM cluster", "/CloudHsmClusterId"),
    ("proxy endpoint", "/XksProxyConfiguration/UriEndpoint"),
    ("proxy path", "/XksProxyConfiguration/UriPath"),
    ("access key id", "/XksProxyConfiguration/AccessKeyId"),
];

impl KeyStoresCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Create(command) => command.run(session).await,
            Self::List { page } => list(session, page).await,
            Self::Describe { key_store } => print(session, &describe(&session.kms()?, key_store).await?),
            Self::Update(command) => command.run(session).await,
            Self::Connect(command) => command.run(session).await,
            Self::Disconnect { key_store } => disconnect(session, key_store).await,
            Self::Delete { key_store, yes } => delete(session, key_store, *yes).await,
            Self::Status(command) => command.run(session).await,
            Self::Orphans(command) => command.run(session).await,
        }
    }
}

fn print(session: &Session, store: &CustomKeyStoresListEntry) -> Result<(), Failure> {
    let value = json::of(store);
    output::print(session.format(), &value, || output::record(&value, STORE))
}

async fn list(session: &Session, page: &Page) -> Result<(), Failure> {
    let connection = session.kms()?;
    let response = page
        .fetch("CustomKeyStores", async |limit, marker| {
            let request = DescribeCustomKeyStoresRequest {
                limit,
                marker,
                ..Default::default()
            };
            Ok(json::of(&connection.call(request).await?))
        })
        .await?;
    output::print(session.format(), &response, || {
        output::list(pages::rows(&response, "CustomKeyStores"), LIST)
    })
}

async fn disconnect(session: &Session, key_store: &str) -> Result<(), Failure> {
    let connection = session.kms()?;
    let request = DisconnectCustomKeyStoreRequest {
        custom_key_store_id: id_of(&connection, key_store).await?,
    };
    connection.call(request).await?;
    output::done(session.format(), &format!("{key_store} is disconnected"))
}

async fn delete(session: &Session, key_store: &str, yes: bool) -> Result<(), Failure> {
    let connection = session.kms()?;
    let id = id_of(&connection, key_store).await?;
    let question = format!("Delete the key store {id}? Its HSMs or its proxy are not affected.");
    confirm(&question, yes)?;
    let request = DeleteCustomKeyStoreRequest {
        custom_key_store_id: id,
    };
    connection.call(request).await?;
    output::done(session.format(), &format!("deleted {key_store}"))
}
