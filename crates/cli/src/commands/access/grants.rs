//! `kmsctl grants`: creates, lists, revokes and retires grants.

use clap::{Args, Subcommand};
use kms_proto::kms::v1::{
    CreateGrantRequest, GrantConstraints, ListGrantsRequest, ListRetirableGrantsRequest, RetireGrantRequest,
    RevokeGrantRequest,
};

use crate::failure::Failure;
use crate::output::Column;
use crate::pages::{self, Page};
use crate::session::Session;
use crate::{json, output, parse};

/// Commands on grants.
#[derive(Debug, Subcommand)]
pub(crate) enum GrantsCommand {
    /// Allow a user, role or account to use a key
    Create(Create),
    /// List the grants on a key
    List {
        /// Key ID or key ARN
        key: String,
        /// List only the grants to this principal
        #[arg(long, value_name = "ARN")]
        grantee: Option<String>,
        #[command(flatten)]
        page: Page,
    },
    /// List the grants that a principal can retire
    Retirable {
        /// ARN of the retiring principal, a user or role of your account
        #[arg(value_name = "PRINCIPAL_ARN")]
        principal: String,
        #[command(flatten)]
        page: Page,
    },
    /// Delete a grant as the key's administrator
    Revoke {
        /// Key ID or key ARN
        key: String,
        /// Grant ID, as `kmsctl grants list` shows it
        grant_id: String,
    },
    /// Delete a grant as its grantee or retiring principal
    Retire {
        /// Key ARN
        key: String,
        /// Grant ID, as `kmsctl grants list` shows it
        grant_id: String,
    },
}

/// Arguments of `kmsctl grants create`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  kmsctl grants create KEY --to arn:aws:iam::111122223333:user/backup --operation Decrypt")]
pub(crate) struct Create {
    /// Key ID or key ARN
    key: String,
    /// Grantee: ARN of the user, role or account that may use the key
    #[arg(long, value_name = "ARN")]
    to: String,
    /// Operation to allow, such as Encrypt or Decrypt; may be repeated
    #[arg(long = "operation", value_name = "OPERATION", required = true)]
    operations: Vec<String>,
    /// ARN of a principal that may retire the grant
    #[arg(long, value_name = "ARN")]
    retiring: Option<String>,
    /// Grant name; repeating the command with the same name and parameters creates no duplicate
    #[arg(long)]
    name: Option<String>,
    /// Allow only requests whose encryption context is exactly these pairs; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::pair, conflicts_with = "context_subset")]
    context_equals: Vec<(String, String)>,
    /// Allow only requests whose encryption context includes these pairs; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::pair)]
    context_subset: Vec<(String, String)>,
}

const LIST: &[Column] = &[
    ("GRANT ID", "/GrantId"),
    ("NAME", "/Name"),
    ("GRANTEE", "/GranteePrincipal"),
    ("OPERATIONS", "/Operations"),
    ("CREATED", "/CreationDate"),
];

impl GrantsCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(session).await,
            Self::List { key, grantee, page } => list(session, key, grantee.as_ref(), page).await,
            Self::Retirable { principal, page } => retirable(session, principal, page).await,
            Self::Revoke { key, grant_id } => {
                let request = RevokeGrantRequest {
                    key_id: key.clone(),
                    grant_id: grant_id.clone(),
                    dry_run: None,
                };
                session.kms()?.call(request).await?;
                output::done(session.format(), &format!("grant {grant_id} is revoked"))
            }
            Self::Retire { key, grant_id } => {
                let request = RetireGrantRequest {
                    key_id: Some(key.clone()),
                    grant_id: Some(grant_id.clone()),
                    ..Default::default()
                };
                session.kms()?.call(request).await?;
                output::done(session.format(), &format!("grant {grant_id} is retired"))
            }
        }
    }
}

impl Create {
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let constraints = GrantConstraints {
            encryption_context_subset: parse::encryption_context(&self.context_subset)?,
            encryption_context_equals: parse::encryption_context(&self.context_equals)?,
            source_arn: None,
        };
        let request = CreateGrantRequest {
            key_id: self.key.clone(),
            grantee_principal: self.to.clone(),
            retiring_principal: self.retiring.clone(),
            operations: self.operations.clone(),
            constraints: Some(constraints),
            name: self.name.clone(),
            ..Default::default()
        };
        let response = json::of(&session.kms()?.call(request).await?);
        output::print(session.format(), &response, || {
            output::record(&response, &[("grant id", "/GrantId")])
        })
    }
}

async fn list(session: &Session, key: &str, grantee: Option<&String>, page: &Page) -> Result<(), Failure> {
    let connection = session.kms()?;
    let response = page
        .fetch("Grants", async |limit, marker| {
            let request = ListGrantsRequest {
                key_id: key.to_owned(),
                grantee_principal: grantee.cloned(),
                limit,
                marker,
                ..Default::default()
            };
            Ok(json::of(&connection.call(request).await?))
        })
        .await?;
    output::print(session.format(), &response, || {
        output::list(pages::rows(&response, "Grants"), LIST)
    })
}

async fn retirable(session: &Session, principal: &str, page: &Page) -> Result<(), Failure> {
    let connection = session.kms()?;
    let response = page
        .fetch("Grants", async |limit, marker| {
            let request = ListRetirableGrantsRequest {
                retiring_service_principal: None,
                retiring_principal: principal.to_owned(),
                limit,
                marker,
            };
            Ok(json::of(&connection.call(request).await?))
        })
        .await?;
    output::print_with_gaps(session.format(), &response, || {
        output::list(pages::rows(&response, "Grants"), LIST)
    })
}
