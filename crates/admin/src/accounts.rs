//! CreateAccount, ListAccounts, SetAccountStatus, DeleteAccount.

use crate::call::AdminCall;
use crate::identities::{Page, account, describe_account, parse_field};
use kms_domain::model::command::{CreateAccount, SetAccountStatus};
use kms_domain::vocabulary::AccountId;
use kms_domain::{Command, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use prost::Message;

impl AdminCall {
    /// Creates an account with this region as its home.
    pub(crate) async fn create_account(
        &self,
        request: v1::CreateAccountRequest,
    ) -> Result<v1::CreateAccountResponse, OperationError> {
        let id = parse_field("account_id", &request.account_id)?;
        let name = request.name.clone();
        let command = if request.unprotected {
            Command::CreateUnprotectedAccount(CreateAccount { id, name })
        } else {
            Command::CreateAccount(CreateAccount { id, name })
        };
        let account = self.changed_account(&request, id, command).await?;
        Ok(v1::CreateAccountResponse {
            account: Some(account),
        })
    }

    /// Lists accounts, whatever their home region.
    pub(crate) async fn list_accounts(
        &self,
        request: v1::ListAccountsRequest,
    ) -> Result<v1::ListAccountsResponse, OperationError> {
        let list = |state: &State| {
            Page::of(
                |after| state.accounts_after(after),
                |row| row.id,
                |row| account(state, row),
                request.limit,
                request.marker.as_deref(),
            )
        };
        let page = self.scan(list).await?;
        Ok(v1::ListAccountsResponse {
            accounts: page.entries,
            truncated: page.next_marker.is_some(),
            next_marker: page.next_marker,
        })
    }

    /// Enables or disables an account.
    pub(crate) async fn set_account_status(
        &self,
        request: v1::SetAccountStatusRequest,
    ) -> Result<v1::SetAccountStatusResponse, OperationError> {
        let id = parse_field("account_id", &request.account_id)?;
        let enabled = request.enabled;
        let command = Command::SetAccountStatus(SetAccountStatus { id, enabled });
        let account = self.changed_account(&request, id, command).await?;
        Ok(v1::SetAccountStatusResponse {
            account: Some(account),
        })
    }

    pub(crate) async fn delete_account(
        &self,
        request: v1::DeleteAccountRequest,
    ) -> Result<v1::DeleteAccountResponse, OperationError> {
        let id = parse_field("account_id", &request.account_id)?;
        self.view().await?.state.check_not_deleted_elsewhere(id)?;

        let command = Command::DeleteAccount(id);
        let account = self.changed_account(&request, id, command).await?;
        Ok(v1::DeleteAccountResponse {
            account: Some(account),
        })
    }

    /// Applies `command` and returns the updated account.
    async fn changed_account(
        &self,
        parameters: &impl Message,
        id: AccountId,
        command: Command,
    ) -> Result<v1::Account, OperationError> {
        describe_account(self.command(parameters, command).await?.state(), id)
    }
}
