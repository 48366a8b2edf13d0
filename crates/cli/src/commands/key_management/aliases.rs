//! `kmsctl aliases`: creates, updates, deletes and lists key aliases.

use clap::Subcommand;
use kms_proto::kms::v1::{CreateAliasRequest, DeleteAliasRequest, ListAliasesRequest, UpdateAliasRequest};

use crate::failure::Failure;
use crate::output::Column;
use crate::pages::{self, Page};
use crate::session::Session;
use crate::{json, output};

/// Commands on aliases.
#[derive(Debug, Subcommand)]
pub(crate) enum AliasesCommand {
    /// Create an alias for a key
    Create {
        /// Alias name, such as alias/orders
        alias: String,
        /// Key ID or key ARN
        key: String,
    },
    /// Point an alias at another key
    Update {
        /// Alias name, such as alias/orders
        alias: String,
        /// Key ID or key ARN of the new target
        key: String,
    },
    /// Delete an alias; the key is not affected
    Delete {
        /// Alias name, such as alias/orders
        alias: String,
    },
    /// List the aliases in this region
    List {
        /// List only the aliases of this key (key ID or key ARN)
        #[arg(long)]
        key: Option<String>,
        #[command(flatten)]
        page: Page,
    },
}

const LIST: &[Column] = &[
    ("ALIAS", "/AliasName"),
    ("KEY ID", "/TargetKeyId"),
    ("CREATED", "/CreationDate"),
    ("UPDATED", "/LastUpdatedDate"),
];

impl AliasesCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Create { alias, key } => create(session, alias, key).await,
            Self::Update { alias, key } => update(session, alias, key).await,
            Self::Delete { alias } => delete(session, alias).await,
            Self::List { key, page } => list(session, key.as_ref(), page).await,
        }
    }
}

async fn create(session: &Session, alias: &str, key: &str) -> Result<(), Failure> {
    let request = CreateAliasRequest {
        alias_name: alias.to_owned(),
        target_key_id: key.to_owned(),
    };
    session.kms()?.call(request).await?;
    output::done(session.format(), &format!("created {alias} for key {key}"))
}

async fn update(session: &Session, alias: &str, key: &str) -> Result<(), Failure> {
    let request = UpdateAliasRequest {
        alias_name: alias.to_owned(),
        target_key_id: key.to_owned(),
    };
    session.kms()?.call(request).await?;
    output::done(session.format(), &format!("{alias} now points to key {key}"))
}

async fn delete(session: &Session, alias: &str) -> Result<(), Failure> {
    let request = DeleteAliasRequest {
        alias_name: alias.to_owned(),
    };
    session.kms()?.call(request).await?;
    output::done(session.format(), &format!("deleted {alias}"))
}

async fn list(session: &Session, key: Option<&String>, page: &Page) -> Result<(), Failure> {
    let connection = session.kms()?;
    let response = page
        .fetch("Aliases", async |limit, marker| {
            let request = ListAliasesRequest {
                key_id: key.cloned(),
                limit,
                marker,
            };
            Ok(json::of(&connection.call(request).await?))
        })
        .await?;
    output::print_with_gaps(session.format(), &response, || {
        output::list(pages::rows(&response, "Aliases"), LIST)
    })
}
