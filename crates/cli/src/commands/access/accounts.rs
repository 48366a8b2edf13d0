//! `kmsctl accounts`: creates, lists, disables, enables, protects and deletes accounts.

use clap::Subcommand;
use kms_proto::EVERY_ACCOUNT;
use kms_proto::admin::v1::{
    Account, CreateAccountRequest, DeleteAccountRequest, ListAccountsRequest, ProtectAccountRequest,
};
use serde_json::{Value, json};

use crate::actions::accounts::set_status;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::Column;
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output};

/// Commands on accounts.
#[derive(Debug, Subcommand)]
pub(crate) enum AccountsCommand {
    /// Create an account; this region becomes its home, the only region that can change it
    #[command(after_help = "\
Example:
  kmsctl accounts create 111122223333 --name Payroll")]
    Create {
        /// 12-digit account ID; it can never be reused, even after the account is deleted
        account_id: String,
        /// Display name of the account
        #[arg(long)]
        name: String,
        /// Never copy the account's ordinary keys to stand-in partners by default. A copy that was made stays in
        /// the partner's backups
        #[arg(long)]
        unprotected: bool,
    },
    /// List the accounts of all regions
    List {
        #[command(flatten)]
        page: Page,
    },
    /// Enable a disabled account
    Enable {
        /// 12-digit account ID
        account_id: String,
    },
    /// Disable an account, so that all of its requests are rejected
    Disable {
        /// 12-digit account ID
        account_id: String,
    },
    /// Copy this region's ordinary keys of an account to its stand-in partners, now and in future
    Protect {
        /// 12-digit account ID, or '*' to protect every account by default
        account_id: String,
    },
    /// Stop protecting an account in this region, and have the partners erase their copies
    Unprotect {
        /// 12-digit account ID, or '*' to end the default; existing accounts then stay protected
        account_id: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Permanently delete an account that has no keys or active access keys in this region
    Delete {
        /// 12-digit account ID
        account_id: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

const COLUMNS: &[Column] = &[
    ("ACCOUNT", "/AccountId"),
    ("NAME", "/Name"),
    ("STATUS", "/Status"),
    ("CREATED", "/CreationDate"),
    ("HOME", "/HomeRegion"),
    ("NOT REPLICATED TO", "/NotYetIn"),
];

const LINES: &[Column] = &[
    ("account", "/AccountId"),
    ("name", "/Name"),
    ("status", "/Status"),
    ("created", "/CreationDate"),
    ("home region", "/HomeRegion"),
];

impl AccountsCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Create {
                account_id,
                name,
                unprotected,
            } => create(session, account_id, name, *unprotected).await,
            Self::List { page } => list(session, page).await,
            Self::Enable { account_id } => show(session, Some(set_status(session, account_id, true).await?)),
            Self::Disable { account_id } => {
                show(session, Some(set_status(session, account_id, false).await?))
            }
            Self::Protect { account_id } => protect(session, account_id, false).await,
            Self::Unprotect { account_id, yes } => {
                let whose = if account_id == EVERY_ACCOUNT {
                    "new accounts".to_owned()
                } else {
                    format!("account {account_id}")
                };
                confirm(
                    &format!("The ordinary keys of {whose} will no longer survive this region."),
                    *yes,
                )?;
                protect(session, account_id, true).await
            }
            Self::Delete { account_id, yes } => delete(session, account_id, *yes).await,
        }
    }
}

async fn create(session: &Session, account_id: &str, name: &str, unprotected: bool) -> Result<(), Failure> {
    let request = CreateAccountRequest {
        account_id: account_id.to_owned(),
        name: name.to_owned(),
        unprotected,
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;

    // A node ignores a field that it does not know.
    if unprotected
        && response
            .account
            .as_ref()
            .is_some_and(|account| !account.unprotected())
    {
        return Err(Failure::PartlyDone(format!(
            "account {account_id} was created, but the node is too old to record --unprotected. Run `kmsctl accounts \
             unprotect {account_id}` in each site"
        )));
    }
    show(session, response.account)
}

async fn list(session: &Session, page: &Page) -> Result<(), Failure> {
    let connection = session.admin(TIMEOUT)?;
    let response = page
        .fetch("Accounts", async |limit, marker| {
            let request = ListAccountsRequest { limit, marker };
            Ok(message::of(&connection.call(request).await?))
        })
        .await?;
    output::print(session.format(), &response, || {
        let rows: Vec<Value> = pages::rows(&response, "Accounts")
            .iter()
            .map(with_regions)
            .collect();
        output::list(&rows, COLUMNS)
    })
}

async fn protect(session: &Session, account_id: &str, off: bool) -> Result<(), Failure> {
    let request = ProtectAccountRequest {
        account_id: account_id.to_owned(),
        off,
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    output::print(session.format(), &message::of(&response), || {
        if off && account_id == EVERY_ACCOUNT {
            "New accounts are no longer protected, and existing ones stay protected. List those in protected_accounts \
             in the topology, or `kmsctl setup apply` restores the default.".to_owned()
        } else if off {
            "The partners are erasing their copies. If protected_accounts in the topology lists the account's ID, \
             remove it there, or `kmsctl setup apply` protects it again.".to_owned()
        } else {
            format!(
                "The keys are being copied to {}. `kmsctl status` shows the progress.",
                response.partners.join(", ")
            )
        }
    })
}

async fn delete(session: &Session, account_id: &str, yes: bool) -> Result<(), Failure> {
    confirm(
        &format!("Account {account_id} will be permanently deleted. Its ID can never be reused."),
        yes,
    )?;
    let request = DeleteAccountRequest {
        account_id: account_id.to_owned(),
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    show(session, response.account)
}

fn show(session: &Session, account: Option<Account>) -> Result<(), Failure> {
    let account = account.ok_or(Failure::Incomplete("Account"))?;
    let value = message::of(&account);
    output::print(session.format(), &json!({ "Account": value }), || {
        output::record(&value, LINES)
    })
}

/// Adds the member `NotYetIn` to a row: the regions that have not acknowledged the record, each with its
/// reason if it rejected the record.
pub(crate) fn with_regions(row: &Value) -> Value {
    let mut row = row.clone();
    let regions: Vec<String> = pages::rows(&row, "UnacknowledgedBy")
        .iter()
        .filter_map(|region| {
            let name = region["Region"].as_str()?;
            Some(match region["Refusal"].as_str() {
                Some(reason) => format!("{name} (refused: {reason})"),
                None => name.to_owned(),
            })
        })
        .collect();
    row["NotYetIn"] = json!(regions);
    row
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{Account, UnacknowledgedRegion};
    use prost_types::Timestamp;
    use serde_json::json;

    use super::{COLUMNS, with_regions};
    use crate::{json as message, output};

    fn account() -> Account {
        Account {
            account_id: "111122223333".to_owned(),
            name: "Payroll".to_owned(),
            status: "Active".to_owned(),
            creation_date: Some(Timestamp {
                seconds: 1_764_000_000,
                nanos: 123_000_000,
            }),
            home_region: "us-east-1".to_owned(),
            revision: 3,
            unprotected: None,
            former_home_regions: Vec::new(),
            unacknowledged_by: vec![
                UnacknowledgedRegion {
                    region: "ap-southeast-1".to_owned(),
                    since: None,
                    refusal: None,
                },
                UnacknowledgedRegion {
                    region: "eu-west-1".to_owned(),
                    since: None,
                    refusal: Some("its home is eu-west-1".to_owned()),
                },
            ],
        }
    }

    #[test]
    fn table_lists_unacknowledged_regions_with_reasons() {
        let table = output::list(&[with_regions(&message::of(&account()))], COLUMNS);
        let lines: Vec<&str> = table.lines().collect();
        assert!(lines[1].starts_with("111122223333  Payroll  Active"), "{table}");
        assert!(
            lines[1].ends_with("ap-southeast-1, eu-west-1 (refused: its home is eu-west-1)"),
            "{table}"
        );
    }

    #[test]
    fn account_json_uses_aws_member_names() {
        let mut account = account();
        account.unacknowledged_by.clear();
        assert_eq!(
            message::of(&account),
            json!({
                "AccountId": "111122223333",
                "Name": "Payroll",
                "Status": "Active",
                "CreationDate": "2025-11-24T16:00:00.123Z",
                "HomeRegion": "us-east-1",
                "FormerHomeRegions": [],
                "Revision": 3,
                "UnacknowledgedBy": [],
            })
        );
    }
}
