//! Tags of users, roles and managed policies.

use super::editing::no_such;
use super::{Answer, Iam};
use crate::errors::OperationError;
use kms_domain::KmsError;
use kms_domain::iam::IamResource;
use kms_domain::limits::TAGS_PER_KEY_MAX;
use kms_domain::vocabulary::IamKind;

/// Tags as they are shown, in the order of their keys.
pub(super) fn tags_shown(row: &IamResource) -> Vec<Answer> {
    let tags = row.tags.iter();
    tags.map(|(key, value)| Answer::one("Key", key.as_str()).with("Value", value.as_str()))
        .collect()
}

pub(super) async fn tag(iam: &Iam, kind: IamKind) -> Result<Answer, OperationError> {
    let (target, tags) = (iam.target(kind)?, iam.form.tags()?);
    iam.put(target, &tags, |_, row| {
        let mut row = row.ok_or_else(|| no_such(target))?.clone();
        let is_given = |key: &str| {
            tags.keys()
                .any(|given| given.to_lowercase() == key.to_lowercase())
        };
        row.tags.retain(|key, _| !is_given(key));
        row.tags.extend(tags.clone());
        if row.tags.len() > TAGS_PER_KEY_MAX {
            let text = "The number of tags has reached the maximum limit.";
            return Err(KmsError::LimitExceeded(text.into()).into());
        }
        Ok(row)
    })
    .await?;
    Ok(Answer::none())
}

pub(super) async fn untag(iam: &Iam, kind: IamKind) -> Result<Answer, OperationError> {
    let keys = iam.form.list("TagKeys");
    iam.edit(iam.target(kind)?, |_, row| {
        let is_named = |key: &str| {
            keys.iter()
                .any(|named| named.to_lowercase() == key.to_lowercase())
        };
        row.tags.retain(|key, _| !is_named(key));
        Ok(())
    })
    .await?;
    Ok(Answer::none())
}

pub(super) async fn list(iam: &Iam, kind: IamKind) -> Result<Answer, OperationError> {
    let tags = iam.look_at(iam.target(kind)?, |_, row| Ok(tags_shown(row)));
    Ok(Answer::one("Tags", tags.await?).with("IsTruncated", false))
}
