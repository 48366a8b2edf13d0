//! CreateAccessKey, ListAccessKeys, SetAccessKeyStatus, DeleteAccessKey.

use crate::call::AdminCall;
use crate::identities::{Page, access_key, describe_access_key, parse_field};
use itertools::Either;
use kms_authz::Authorized;
use kms_domain::model::command::{CreateAccessKey, SetAccessKeyStatus};
use kms_domain::vocabulary::{AccessKeyId, AccountId, IamId, IamKind, Principal};
use kms_domain::{Command, KmsError, State};
use kms_keyring::new_access_key::NewAccessKey;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use prost::Message;

impl AdminCall {
    /// Creates an access key for the named user. A user that does not exist yet is created as an
    /// administrator of the account, unless the request names an `existing_user`. With `or_first_user`, such a
    /// request may still create the account's first user.
    pub(crate) async fn create_access_key(
        &self,
        request: v1::CreateAccessKeyRequest,
    ) -> Result<v1::CreateAccessKeyResponse, OperationError> {
        let principal: Principal = match &request.existing_user {
            None => parse_field("principal", &request.principal)?,
            Some(user) if request.principal.is_empty() => parse_field("existing_user", user)?,
            Some(_) => {
                return Err(
                    KmsError::Validation("set only one of principal and existing_user".into()).into(),
                );
            }
        };

        let new_key = NewAccessKey::new(&self.keyring);
        let decide = |allowed: &Authorized| {
            let may_create_user = request.existing_user.is_none()
                || (request.or_first_user && is_unused(allowed.state(), principal.account()));
            let user = if may_create_user {
                None
            } else {
                Some(find_user(allowed.state(), &principal)?)
            };
            let secret = new_key.secret_for(&self.keyring, allowed.state(), principal.account())?;
            let wrapping_key = secret.wrapping_key;
            let command = CreateAccessKey {
                id: new_key.id,
                principal: principal.clone(),
                secret,
                user,
                creator: Some(allowed.ruling().caller.as_creator()),
            };
            let decided = AuthorizedChange::new(allowed, Command::CreateAccessKey(Box::new(command)));
            Ok(decided.wrapped_under(wrapping_key))
        };
        let changed = self.change(&request, decide).await?;

        let caller = changed.allowed.ruling().caller.as_creator();
        let (id, secret) =
            new_key.into_credentials(&self.keyring, changed.state(), &changed.reply, &caller)?;
        let user = changed.state().access_key(&id).and_then(|row| row.user);
        Ok(v1::CreateAccessKeyResponse {
            access_key: Some(describe_access_key(changed.state(), id)?),
            secret_access_key: secret,
            // The id of a generated user is derived from that of its first access key.
            created_administrator: user.map(|user| user == IamId::of_access_key(&id)),
        })
    }
}

/// Whether the account has no user. Deleted access keys count too, because they show that it has had one.
fn is_unused(state: &State, account: AccountId) -> bool {
    state.iam_of(account, IamKind::User).next().is_none()
        && state.access_keys_of(account, None).next().is_none()
}

/// Finds the user with exactly the principal's name, as the command does before it generates one.
fn find_user(state: &State, principal: &Principal) -> Result<IamId, KmsError> {
    let account = principal.account();
    let name = principal.arn().rsplit('/').next().unwrap_or_default();
    match state.iam_named(account, IamKind::User, name) {
        Some(user) if user.name == name => Ok(user.id),
        _ => Err(KmsError::NotFound(format!(
            "account {account} has no user named {name}"
        ))),
    }
}

impl AdminCall {
    /// Lists access keys, whatever their home region.
    pub(crate) async fn list_access_keys(
        &self,
        request: v1::ListAccessKeysRequest,
    ) -> Result<v1::ListAccessKeysResponse, OperationError> {
        let account = request.account_id.as_deref();
        let account: Option<AccountId> = account.map(|text| parse_field("account_id", text)).transpose()?;
        let list = |state: &State| {
            Page::of(
                |after| match account {
                    Some(account) => Either::Left(state.access_keys_of(account, after)),
                    None => Either::Right(state.access_keys_after(after)),
                },
                |row| row.id,
                |row| access_key(state, row),
                request.limit,
                request.marker.as_deref(),
            )
        };
        let page = self.scan(list).await?;
        Ok(v1::ListAccessKeysResponse {
            access_keys: page.entries,
            truncated: page.next_marker.is_some(),
            next_marker: page.next_marker,
        })
    }

    /// Enables or disables an access key.
    pub(crate) async fn set_access_key_status(
        &self,
        request: v1::SetAccessKeyStatusRequest,
    ) -> Result<v1::SetAccessKeyStatusResponse, OperationError> {
        let id = parse_field("access_key_id", &request.access_key_id)?;
        let enabled = request.enabled;
        let command = Command::SetAccessKeyStatus(SetAccessKeyStatus { id, enabled });
        let access_key = self.changed_access_key(&request, id, command).await?;
        Ok(v1::SetAccessKeyStatusResponse {
            access_key: Some(access_key),
        })
    }

    pub(crate) async fn delete_access_key(
        &self,
        request: v1::DeleteAccessKeyRequest,
    ) -> Result<v1::DeleteAccessKeyResponse, OperationError> {
        let id = parse_field("access_key_id", &request.access_key_id)?;
        let command = Command::DeleteAccessKey(id);
        let access_key = self.changed_access_key(&request, id, command).await?;
        Ok(v1::DeleteAccessKeyResponse {
            access_key: Some(access_key),
        })
    }

    /// Applies `command` and returns the updated access key.
    async fn changed_access_key(
        &self,
        parameters: &impl Message,
        id: AccessKeyId,
        command: Command,
    ) -> Result<v1::AccessKey, OperationError> {
        describe_access_key(self.command(parameters, command).await?.state(), id)
    }
}
