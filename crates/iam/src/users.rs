//! Users, and the creation and renaming code that other resources share.

use crate::boundaries::render_boundary;
use crate::editing::{Target, changed_row};
use crate::tags::render_tags;
use crate::{Iam, ResponseValue};
use kms_authz::Caller;
use kms_domain::model::iam::IamResource;
use kms_domain::model::setting::Setting;
use kms_domain::rules::iam::name_taken;
use kms_domain::vocabulary::IamKind;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;

pub(crate) fn render(state: &State, user: &IamResource, with_tags: bool) -> ResponseValue {
    let answer = ResponseValue::one("Path", user.path.as_str())
        .with("UserName", user.name.as_str())
        .with("UserId", user.id.to_string())
        .with("Arn", user.arn())
        .with("CreateDate", user.creation_date)
        .with_some("PermissionsBoundary", render_boundary(state, user));
    if with_tags && !user.tags.is_empty() {
        answer.with("Tags", render_tags(user))
    } else {
        answer
    }
}

/// Renders a user as a member of a group, without its tags.
pub(crate) fn render_member(state: &State, user: &IamResource) -> ResponseValue {
    render(state, user, false)
}

impl Iam {
    /// Reads the name and path of a resource to create.
    pub fn new_target<'f>(&'f self, kind: IamKind, parameter: &str) -> Result<Target<'f>, OperationError> {
        let name = self.form.required(parameter)?;
        let path = self.form.get("Path").unwrap_or("/");
        Ok(Target { kind, name, path })
    }

    /// Creates a resource, unless its name is taken. `fill` sets the fields that are specific to its kind.
    pub async fn create(
        &self,
        target: Target<'_>,
        tags: Tags,
        fill: impl Fn(&State, &mut IamResource) -> Result<(), OperationError>,
        render: impl Fn(&State, &IamResource) -> ResponseValue,
    ) -> Result<ResponseValue, OperationError> {
        let id = self.new_id(target.kind);
        let created = self.put(target, &tags, |state, _| {
            if state
                .iam_named(self.account(), target.kind, target.name)
                .is_some()
            {
                return Err(already_exists(target).into());
            }
            let mut row = self.new_resource(state, target, id);
            row.tags.clone_from(&tags);
            fill(state, &mut row)?;
            Ok(row)
        });
        let created = created.await?;
        Ok(render(created.state(), &*changed_row(&created, target)?))
    }

    /// Changes the name or path of a user or group.
    pub async fn rename(&self, kind: IamKind, new_name: &str) -> Result<ResponseValue, OperationError> {
        self.edit(self.target(kind)?, |_, row| {
            if let Some(name) = self.form.get(new_name) {
                name.clone_into(&mut row.name);
                row.close_disputes(&Setting::Name);
            }
            if let Some(path) = self.form.get("NewPath") {
                path.clone_into(&mut row.path);
                row.close_disputes(&Setting::Name);
            }
            Ok(())
        })
        .await?;
        Ok(ResponseValue::none())
    }

    /// Returns the user that the request names, or else the caller. A role session must name a user.
    pub fn user_or_caller(&self) -> Result<Target<'_>, OperationError> {
        let arn = self.call.principal().arn();
        let name = match (self.form.get("UserName"), &self.call.context.caller) {
            (Some(name), _) => name,
            (None, Caller::Session(session)) if session.of.kind() != IamKind::User => {
                let text = "Must specify userName when calling with non-User credentials";
                return Err(KmsError::Validation(text.into()).into());
            }
            (None, _) => arn.rsplit('/').next().unwrap_or(arn),
        };
        Ok(Target {
            kind: IamKind::User,
            name,
            path: "/",
        })
    }
}

fn already_exists(Target { kind, name, .. }: Target<'_>) -> KmsError {
    match kind {
        IamKind::Policy => KmsError::AlreadyExists(format!(
            "A policy called {name} already exists. Duplicate names are not allowed."
        )),
        _ => name_taken(kind, name),
    }
}

pub(crate) async fn create(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let target = iam.new_target(IamKind::User, "UserName")?;
    let fill = |state: &State, row: &mut IamResource| iam.apply_boundary(state, row);
    let user = iam.create(target, iam.form.tags()?, fill, |state, row| {
        render(state, row, true)
    });
    Ok(ResponseValue::one("User", user.await?))
}

pub(crate) async fn get(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let user = iam.read_resource(iam.user_or_caller()?, |state, row| Ok(render(state, row, true)));
    Ok(ResponseValue::one("User", user.await?))
}

pub(crate) async fn list(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.list_all(IamKind::User, "Users", |state, row| render(state, row, false))
        .await
}

pub(crate) async fn update(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.rename(IamKind::User, "NewUserName").await
}
