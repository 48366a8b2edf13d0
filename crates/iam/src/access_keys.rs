//! The access keys of users. Operators can also manage them, through `admin/access_keys.rs`.

use crate::editing::{AuthorizedTarget, no_such_entity};
use crate::{Iam, IamOperation, ResponseValue};
use kms_domain::limits::ACCESS_KEYS_PER_PRINCIPAL_MAX;
use kms_domain::model::command::{CreateAccessKey, SetAccessKeyStatus};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, IdentityId};
use kms_domain::vocabulary::AccessKeyId;
use kms_domain::{Command, KmsError, State};
use kms_keyring::new_access_key::NewAccessKey;
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use kms_service::change::AuthorizedChange;
use std::sync::Arc;

fn render(user: &IamResource, key: &AccessKey) -> ResponseValue {
    let status = match key.status {
        AccessKeyStatus::Active => "Active",
        AccessKeyStatus::Inactive | AccessKeyStatus::Deleted => "Inactive",
    };
    ResponseValue::one("UserName", user.name.as_str())
        .with("AccessKeyId", key.id.to_string())
        .with("Status", status)
}

/// Creates an access key. Only the responses to this request ever contain its secret.
pub(crate) async fn create(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let target = iam.user_or_caller()?;
    let new_key = NewAccessKey::new(&iam.service.keyring);

    let decide = |found: &AuthorizedTarget| {
        let user = found.row.as_ref().ok_or_else(|| no_such_entity(target))?;
        let key_count = found.allowed.state().access_keys_of_user(user.id).count() as u64;
        if key_count >= ACCESS_KEYS_PER_PRINCIPAL_MAX {
            let text = format!("Cannot exceed quota for AccessKeysPerUser: {ACCESS_KEYS_PER_PRINCIPAL_MAX}");
            return Err(KmsError::LimitExceeded(text).into());
        }

        let principal = format!("arn:aws:iam::{}:user/{}", user.account, user.name);
        let principal = principal
            .parse()
            .map_err(|_| KmsError::Internal("cannot build an ARN from the user's name".into()))?;
        let secret = new_key.secret_for(&iam.service.keyring, found.allowed.state(), user.account)?;
        let wrapping_key = secret.wrapping_key;

        let command = CreateAccessKey {
            id: new_key.id,
            principal,
            secret,
            user: Some(user.id),
            creator: Some(found.allowed.ruling().caller.as_creator()),
        };
        let decided = AuthorizedChange::new(&found.allowed, Command::CreateAccessKey(Box::new(command)));
        Ok(decided.wrapped_under(wrapping_key))
    };

    let find = |authorizer: &Authorizer<'_, IamOperation>| iam.authorize_target(authorizer, target);
    let changed = iam
        .service
        .change_iam(&iam.call, iam.form.parameters(), find, decide)
        .await?;

    let caller = changed.allowed.allowed.ruling().caller.as_creator();
    let (id, secret) =
        new_key.into_credentials(&iam.service.keyring, changed.state(), &changed.reply, &caller)?;
    let key = changed.state().access_key(&id).cloned();
    let (user, key) = changed
        .allowed
        .row
        .as_ref()
        .zip(key)
        .ok_or_else(|| no_such_entity(target))?;
    let answer = render(user, &key)
        .with("SecretAccessKey", secret)
        .with("CreateDate", key.creation_date);
    Ok(ResponseValue::one("AccessKey", answer))
}

pub(crate) async fn list(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.read_resource(iam.user_or_caller()?, |state, user| {
        let keys = state.access_keys_of_user(user.id);
        let entry = |key: &Arc<AccessKey>| render(user, key).with("CreateDate", key.creation_date);
        iam.page("AccessKeyMetadata", keys, |key| key.id.to_string(), entry)
    })
    .await
}

pub(crate) async fn update(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let enabled = match iam.form.required("Status")? {
        "Active" => true,
        "Inactive" => false,
        _ => return Err(KmsError::Validation("Status must be Active or Inactive".into()).into()),
    };
    iam.change_key(|id| Command::SetAccessKeyStatus(SetAccessKeyStatus { id, enabled }))
        .await
}

pub(crate) async fn delete(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.change_key(Command::DeleteAccessKey).await
}

/// As in AWS, a key that is unknown, deleted or in another account is AccessDenied.
pub(crate) async fn last_used(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let id = iam.key_id()?;

    let read = |authorizer: &Authorizer<'_, IamOperation>| {
        let owner = |state: &State| {
            let key = state.access_key(&id)?;
            let is_own = key.principal.account() == account && key.status != AccessKeyStatus::Deleted;
            if !is_own {
                return None;
            }
            state.iam_resource(&key.user?).cloned()
        };
        let arn = |state: &State| owner(state).map_or_else(|| "*".to_owned(), |user| user.arn());
        let allowed = authorizer.iam(account, arn)?;
        let user = owner(allowed.state()).ok_or_else(|| {
            KmsError::AccessDenied(format!(
                "User: {} is not authorized to perform iam:GetAccessKeyLastUsed on resource: access key {id}",
                iam.call.principal()
            ))
        })?;

        let used = match iam.service.last_use(IdentityId::AccessKey(id)) {
            Some(used) => ResponseValue::one("LastUsedDate", used.at)
                .with("ServiceName", used.service)
                .with("Region", used.region.as_str()),
            None => ResponseValue::one("ServiceName", "N/A").with("Region", "N/A"),
        };
        Ok(ResponseValue::one("UserName", user.name.as_str()).with("AccessKeyLastUsed", used))
    };

    iam.service.read(&iam.call, read).await
}

fn no_key(id: &AccessKeyId) -> OperationError {
    KmsError::NotFound(format!("The Access Key with id {id} cannot be found.")).into()
}

impl Iam {
    fn key_id(&self) -> Result<AccessKeyId, OperationError> {
        let text = self.form.required("AccessKeyId")?;
        let unknown = || KmsError::NotFound("The Access Key with this id cannot be found.".into());
        Ok(text.parse().map_err(|_| unknown())?)
    }

    /// Applies `command` to an access key of the user that the request names, or else of the caller.
    async fn change_key(
        &self,
        command: impl Fn(AccessKeyId) -> Command,
    ) -> Result<ResponseValue, OperationError> {
        let target = self.user_or_caller()?;
        let id = self.key_id()?;
        let decide = |found: &AuthorizedTarget| {
            let user = found.row.as_ref().ok_or_else(|| no_such_entity(target))?;
            let key = found.allowed.state().access_key(&id);
            let is_theirs =
                key.is_some_and(|key| key.user == Some(user.id) && key.status != AccessKeyStatus::Deleted);
            if is_theirs {
                Ok(AuthorizedChange::new(&found.allowed, command(id)))
            } else {
                Err(no_key(&id))
            }
        };
        let find = |authorizer: &Authorizer<'_, IamOperation>| self.authorize_target(authorizer, target);
        self.service
            .change_iam(&self.call, self.form.parameters(), find, decide)
            .await?;
        Ok(ResponseValue::none())
    }
}
