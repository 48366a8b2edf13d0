//! OpenID Connect providers. Their tokens can assume the roles whose trust policies name them.

use crate::editing::no_such_entity;
use crate::tags::render_tags;
use crate::web_identity::usable_keys;
use crate::{Iam, IamOperation, ResponseValue};
use kms_domain::model::iam::{IamResource, Provider};
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::IamKind;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;

impl Iam {
    /// Applies `edit` to one setting of the provider that the request names.
    async fn edit_provider(
        &self,
        setting: Setting,
        edit: impl Fn(&mut Provider),
    ) -> Result<ResponseValue, OperationError> {
        let target = self.target(IamKind::Provider)?;
        self.edit(target, |_, row| {
            edit(row.provider.as_mut().ok_or_else(|| no_such_entity(target))?);
            row.close_disputes(&setting);
            Ok(())
        })
        .await?;
        Ok(ResponseValue::none())
    }
}

fn texts(texts: Vec<&str>) -> impl Iterator<Item = String> {
    texts.into_iter().map(str::to_owned)
}

pub(crate) async fn create(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let url = iam.form.required("Url")?;
    let address = url.strip_prefix("https://").ok_or_else(|| {
        KmsError::Validation("Invalid Open ID Connect Provider URL: it must begin with https://".into())
    })?;
    let provider = Provider {
        client_ids: texts(iam.form.list("ClientIDList")).collect(),
        thumbprints: texts(iam.form.list("ThumbprintList")).collect(),
        key_set: String::new(),
    };
    let target = super::editing::Target {
        kind: IamKind::Provider,
        name: address,
        path: "/",
    };
    let fill = |_: &State, row: &mut IamResource| {
        row.provider = Some(provider.clone());
        Ok(())
    };
    let render = |_: &State, row: &IamResource| {
        ResponseValue::one("OpenIDConnectProviderArn", row.arn()).with("Tags", render_tags(row))
    };
    iam.create(target, iam.form.case_sensitive_tags()?, fill, render)
        .await
}

pub(crate) async fn get(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let render = |_: &State, row: &IamResource| {
        let provider = row.provider.clone().unwrap_or_default();
        let list = |texts: Vec<String>| texts.into_iter().map(ResponseValue::from).collect::<Vec<_>>();
        Ok(ResponseValue::one("Url", row.name.as_str())
            .with("ClientIDList", list(provider.client_ids.into_iter().collect()))
            .with("ThumbprintList", list(provider.thumbprints))
            .with("CreateDate", row.creation_date)
            .with("Tags", render_tags(row)))
    };
    iam.read_resource(iam.target(IamKind::Provider)?, render).await
}

pub(crate) async fn list(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let list = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(account, |_| format!("arn:aws:iam::{account}:oidc-provider/*"))?;
        let all = allowed.state().iam_of(account, IamKind::Provider);
        let all: Vec<ResponseValue> = all.map(|row| ResponseValue::one("Arn", row.arn())).collect();
        Ok(ResponseValue::one("OpenIDConnectProviderList", all))
    };
    iam.service.read(&iam.call, list).await
}

/// Deletes a provider. As in AWS, this succeeds if the provider does not exist.
pub(crate) async fn delete(iam: &Iam) -> Result<ResponseValue, OperationError> {
    match super::editing::delete(iam, IamKind::Provider).await {
        Err(OperationError::Kms(KmsError::NotFound(_))) => Ok(ResponseValue::none()),
        done => done,
    }
}

pub(crate) async fn add_client(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let id = iam.form.required("ClientID")?;
    iam.edit_provider(Setting::ClientId(id.to_owned()), |provider| {
        provider.client_ids.extend([id.to_owned()])
    })
    .await
}

pub(crate) async fn remove_client(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let id = iam.form.required("ClientID")?;
    iam.edit_provider(Setting::ClientId(id.to_owned()), |provider| {
        provider.client_ids.retain(|known| known != id)
    })
    .await
}

pub(crate) async fn update_thumbprints(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let thumbprints = iam.form.list("ThumbprintList");
    iam.edit_provider(Setting::Thumbprints, |provider| {
        provider.thumbprints = texts(thumbprints.clone()).collect()
    })
    .await
}

/// Sets a provider's keys manually, for nodes that cannot reach it. An empty `KeySet` removes them. AWS does
/// not have this operation.
pub(crate) async fn update_keys(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let given = iam.form.get("KeySet").unwrap_or_default();
    let key_set = match given {
        "" => String::new(),
        given => usable_keys(given).ok_or_else(|| {
            KmsError::Validation(
                "KeySet must be empty, or a JSON Web Key Set with an RSA or EC public key for signatures"
                    .into(),
            )
        })?,
    };
    iam.edit_provider(Setting::KeySet, |provider| provider.key_set.clone_from(&key_set))
        .await
}
