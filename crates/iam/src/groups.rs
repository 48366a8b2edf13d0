//! Groups and their members.

use crate::editing::{Target, no_such_entity};
use crate::pages::sort_key;
use crate::users::render_member;
use crate::{Iam, ResponseValue};
use kms_domain::model::iam::IamResource;
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::IamKind;
use kms_domain::vocabulary::tags::Tags;
use kms_platform::errors::OperationError;

pub(crate) fn render(group: &IamResource) -> ResponseValue {
    ResponseValue::one("Path", group.path.as_str())
        .with("GroupName", group.name.as_str())
        .with("GroupId", group.id.to_string())
        .with("Arn", group.arn())
        .with("CreateDate", group.creation_date)
}

pub(crate) async fn create(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let target = iam.new_target(IamKind::Group, "GroupName")?;
    let group = iam.create(target, Tags::new(), |_, _| Ok(()), |_, row| render(row));
    Ok(ResponseValue::one("Group", group.await?))
}

pub(crate) async fn get(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.read_resource(iam.target(IamKind::Group)?, |state, group| {
        let members = state.group_members(group.id, iam.position()?.head());
        let page = iam.page("Users", members, sort_key, |row| render_member(state, row))?;
        Ok(page.with("Group", render(group)))
    })
    .await
}

pub(crate) async fn list(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.list_all(IamKind::Group, "Groups", |_, row| render(row)).await
}

pub(crate) async fn update(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.rename(IamKind::Group, "NewGroupName").await
}

/// Adds a user to a group, or removes it. The call is authorized for the group, but the membership is stored
/// in the user's row.
pub(crate) async fn set_member(iam: &Iam, is_member: bool) -> Result<ResponseValue, OperationError> {
    let group = iam.target(IamKind::Group)?;
    let user = iam.target(IamKind::User)?;
    iam.change_other(group, user, |group, row| {
        if is_member {
            row.groups.insert(group.id);
        } else {
            row.groups.remove(&group.id);
        }
        row.close_disputes(&Setting::Group(group.id));
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn list_for_user(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.read_resource(iam.target(IamKind::User)?, |state, user| {
        let mut groups: Vec<_> = user
            .groups
            .iter()
            .filter_map(|id| state.iam_resource(id))
            .collect();
        groups.sort_by_key(sort_key);
        iam.page("Groups", groups.into_iter(), sort_key, |row| render(row))
    })
    .await
}

impl Iam {
    /// Authorizes the call for the resource `named`, and modifies the resource `changed`.
    async fn change_other(
        &self,
        named: Target<'_>,
        changed: Target<'_>,
        change: impl Fn(&IamResource, &mut IamResource),
    ) -> Result<(), OperationError> {
        self.put(named, &Tags::new(), |state, row| {
            let other = state.iam_named(self.account(), changed.kind, changed.name);
            let mut other = IamResource::clone(other.ok_or_else(|| no_such_entity(changed))?);
            let named = row.ok_or_else(|| no_such_entity(named))?;
            change(named, &mut other);
            Ok(other)
        })
        .await?;
        Ok(())
    }
}
