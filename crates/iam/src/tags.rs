//! The tags of users, roles, managed policies and providers.

use crate::{Iam, ResponseValue};
use kms_domain::KmsError;
use kms_domain::limits::TAGS_PER_KEY_MAX;
use kms_domain::model::iam::IamResource;
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::IamKind;
use kms_domain::vocabulary::tags::Tags;
use kms_platform::errors::OperationError;

/// Renders a resource's tags, sorted by key.
pub(crate) fn render_tags(row: &IamResource) -> Vec<ResponseValue> {
    row.tags.iter().map(render_tag).collect()
}

fn render_tag((key, value): (&String, &String)) -> ResponseValue {
    ResponseValue::one("Key", key.as_str()).with("Value", value.as_str())
}

/// As in AWS, tag keys that differ in case are the same key on users and roles only.
pub(crate) const fn has_case_sensitive_tags(kind: IamKind) -> bool {
    !matches!(kind, IamKind::User | IamKind::Role)
}

fn is_same_key(kind: IamKind, one: &str, other: &str) -> bool {
    if has_case_sensitive_tags(kind) {
        one == other
    } else {
        one.to_lowercase() == other.to_lowercase()
    }
}

pub(crate) async fn tag(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let target = iam.target(kind)?;
    let tags = if has_case_sensitive_tags(kind) {
        iam.form.case_sensitive_tags()?
    } else {
        iam.form.tags()?
    };
    iam.put(target, &tags, |_, row| {
        let mut row = row.ok_or_else(|| iam.not_found(target))?.clone();
        row.tags
            .retain(|key, _| !tags.keys().any(|given| is_same_key(kind, given, key)));
        row.tags.extend(tags.clone());
        for key in tags.keys() {
            row.close_disputes(&Setting::Tag(key.clone()));
        }

        if row.tags.len() > TAGS_PER_KEY_MAX {
            let text = "The number of tags has reached the maximum limit.";
            return Err(KmsError::LimitExceeded(text.into()).into());
        }
        Ok(row)
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn untag(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let keys = iam.form.tag_keys()?;
    iam.edit(iam.target(kind)?, |_, row| {
        row.tags
            .retain(|key, _| !keys.iter().any(|named| is_same_key(kind, named, key)));
        for key in &keys {
            row.close_disputes(&Setting::Tag((*key).to_owned()));
        }
        Ok(())
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn list(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let page = |tags: &Tags| iam.page("Tags", tags.iter(), |(key, _)| (*key).clone(), render_tag);
    if kind == IamKind::Policy && iam.built_in().await?.is_some() {
        return page(&Tags::new());
    }
    iam.read_resource(iam.target(kind)?, |_, row| page(&row.tags))
        .await
}
