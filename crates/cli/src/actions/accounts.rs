//! Creates, finds, enables and disables accounts.

use kms_proto::admin::v1::{Account, CreateAccountRequest, ListAccountsRequest, SetAccountStatusRequest};

use super::all_pages;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

/// The longest account name that a node accepts.
const ACCOUNT_NAME_CHARS_MAX: usize = 50;

/// Creates the first account, which is named after its installation.
pub(crate) async fn create_account(admin: &Connection, id: &str, cluster: &str) -> Result<Account, Failure> {
    let request = CreateAccountRequest {
        account_id: id.to_owned(),
        name: cluster.chars().take(ACCOUNT_NAME_CHARS_MAX).collect(),
        unprotected: false,
    };
    let response = admin.call(request).await?;
    response.account.ok_or(Failure::Incomplete("Account"))
}

pub(crate) async fn find_account(admin: &Connection, id: &str) -> Result<Option<Account>, Failure> {
    let mut marker = None;
    loop {
        let page = admin.call(ListAccountsRequest { limit: None, marker }).await?;
        let found = page.accounts.into_iter().find(|account| account.account_id == id);
        marker = page.next_marker;
        if found.is_some() || marker.is_none() {
            return Ok(found);
        }
    }
}

/// Enables or disables an account, and returns it.
pub(crate) async fn set_status(
    session: &Session,
    account_id: &str,
    enabled: bool,
) -> Result<Account, Failure> {
    let request = SetAccountStatusRequest {
        account_id: account_id.to_owned(),
        enabled,
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    response.account.ok_or(Failure::Incomplete("Account"))
}

/// Returns all accounts that the region knows.
pub(crate) async fn list_all(admin: &Connection) -> Result<Vec<Account>, Failure> {
    all_pages(async |marker| {
        let page = admin.call(ListAccountsRequest { limit: None, marker }).await?;
        Ok((page.accounts, page.next_marker))
    })
    .await
}
