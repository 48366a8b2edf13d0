//! Service-linked roles: roles whose name, path and trust policy a service defines. Infrastructure code
//! creates them so that key policies and grants can name them.

use crate::editing::Target;
use crate::form::invalid_input;
use crate::{Iam, IamOperation, ResponseValue, roles};
use kms_domain::model::iam::{IamResource, MULTI_REGION_KEYS_SERVICE_ROLE_POLICY};
use kms_domain::vocabulary::IamKind;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;

/// The start of the path of every service-linked role. The service principal follows.
pub(crate) const PATH_PREFIX: &str = "/aws-service-role/";

const NAME_PREFIX: &str = "AWSServiceRoleFor";
const DOMAIN: &str = ".amazonaws.com";

/// A line for each AWS service: its principal without [`DOMAIN`], and its role without [`NAME_PREFIX`].
const ROLE_NAMES: &str = include_str!("service_linked_roles.txt");

/// The AWS services that accept a `CustomSuffix`.
const WITH_SUFFIX: [&str; 3] = ["autoscaling", "connect", "lexv2"];

fn trust_policy(principal: &str) -> String {
    format!(
        r#"{{"Version": "2012-10-17", "Statement": [{{"Action": "sts:AssumeRole", "Effect": "Allow", "Principal": {{"Service": "{principal}"}}}}]}}"#
    )
}

/// Whether CreateServiceLinkedRole created this role. The path alone is not enough, because earlier releases
/// let CreateRole use it.
fn is_service_linked(row: &IamResource) -> bool {
    let principal = row
        .path
        .strip_prefix(PATH_PREFIX)
        .and_then(|rest| rest.strip_suffix('/'));
    let trust = row.trust.as_deref();
    principal.is_some_and(|principal| trust == Some(trust_policy(principal).as_str()))
}

impl Iam {
    /// Rejects changes to a service-linked role, except to its description and tags.
    pub(crate) fn check_modifiable(&self, row: &IamResource) -> Result<(), OperationError> {
        let is_permitted = match self.call.action.name {
            "UpdateRole" => self.form.get("MaxSessionDuration").is_none(),
            name => matches!(
                name,
                "UpdateRoleDescription" | "TagRole" | "UntagRole" | "DeleteServiceLinkedRole"
            ),
        };
        if is_permitted || self.call.action.name.starts_with("Create") || !is_service_linked(row) {
            return Ok(());
        }
        Err(OperationError::UnmodifiableEntity(format!(
            "Cannot perform the operation on the protected role '{}': only the description and tags of a \
             service-linked role can be changed, and only DeleteServiceLinkedRole deletes it.",
            row.name
        )))
    }

    /// The name of the role of an AWS service, or of a service in this node's configuration.
    fn linked_role_name(&self, principal: &str) -> Result<String, OperationError> {
        let service = principal.strip_suffix(DOMAIN).unwrap_or_default();
        let mut known = ROLE_NAMES.lines().filter_map(|line| line.split_once(' '));
        let known = known.find(|(name, _)| *name == service);
        let name = match (known, service.split_at_checked(1)) {
            (Some((_, role)), _) => format!("{NAME_PREFIX}{role}"),
            (None, Some((first, rest))) if self.service.services.contains_key(service) => {
                format!("{NAME_PREFIX}{}{rest}", first.to_ascii_uppercase())
            }
            _ => {
                return Err(invalid_input(format!(
                    "Cannot find a service-linked role template for {principal:.128}. Name an AWS service, \
                     or NAME{DOMAIN} for a service in the nodes' configuration."
                )));
            }
        };
        match self.form.get("CustomSuffix").filter(|suffix| !suffix.is_empty()) {
            None => Ok(name),
            Some(suffix) if known.is_none() || WITH_SUFFIX.contains(&service) => {
                Ok(format!("{name}_{suffix}"))
            }
            Some(_) => Err(invalid_input(format!(
                "Custom suffix is not allowed for {principal}"
            ))),
        }
    }
}

pub(crate) async fn create(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let principal = iam.form.required("AWSServiceName")?;
    let name = iam.linked_role_name(principal)?;
    let path = format!("{PATH_PREFIX}{principal}/");
    let target = Target {
        kind: IamKind::Role,
        name: &name,
        path: &path,
    };
    let description = iam.form.description()?.unwrap_or_default();

    let fill = |_: &State, row: &mut IamResource| {
        row.trust = Some(trust_policy(principal).into());
        row.session_seconds_max = roles::SESSION_SECONDS.0;
        description.clone_into(&mut row.description);
        // The policies of the other roles are about services that are not offered here.
        if principal == "mrk.kms.amazonaws.com" {
            row.attached_policies
                .extend(MULTI_REGION_KEYS_SERVICE_ROLE_POLICY.id());
        }
        Ok(())
    };

    let render = |state: &State, row: &IamResource| roles::render(state, row, false);
    match iam.create(target, Tags::new(), fill, render).await {
        Err(OperationError::Kms(KmsError::AlreadyExists(_))) => Err(invalid_input(format!(
            "Service role name {name} has been taken in this account, please try a different suffix."
        ))),
        created => Ok(ResponseValue::one("Role", created?)),
    }
}

/// Deletes the role immediately. The task id ends with the role's unique id, which is used to look up the
/// status.
pub(crate) async fn delete(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let target = iam.target(IamKind::Role)?;
    let deleted = iam.edit(target, |_, row| {
        if !is_service_linked(row) {
            let name = &row.name;
            return Err(invalid_input(format!(
                "{name} is not a service-linked role. Use DeleteRole."
            )));
        }
        *row = row.ended();
        Ok(())
    });
    let deleted = deleted.await?;
    let role = if deleted.is_repeated {
        deleted
            .state()
            .deleted_iam_named(iam.account(), target.kind, target.name)
    } else {
        deleted.allowed.row.as_ref()
    };
    let role = role.ok_or_else(|| iam.not_found(target))?;
    Ok(ResponseValue::one("DeletionTaskId", task_id(role)))
}

pub(crate) async fn deletion_status(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let task = iam.form.required("DeletionTaskId")?;
    let (role, id) = task
        .trim_start_matches("task")
        .rsplit_once('/')
        .unwrap_or_default();
    let status = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(account, |_| format!("arn:aws:iam::{account}:role{role}"))?;
        let row = id.parse().ok().and_then(|id| allowed.state().iam_resource(&id));
        let is_deleted = row.is_some_and(|row| row.deleted && row.account == account && task_id(row) == task);
        if !is_deleted {
            return Err(KmsError::NotFound(format!("The deletion task {task:.256} cannot be found.")).into());
        }
        Ok(ResponseValue::one("Status", "SUCCEEDED"))
    };
    iam.service.read(&iam.call, status).await
}

fn task_id(role: &IamResource) -> String {
    format!("task{}{}/{}", role.path, role.name, role.id)
}
