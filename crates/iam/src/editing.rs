//! The steps that IAM operations share: authorize the caller for a resource, compute its new row, and propose
//! one command.

use crate::fence::check_fenced_change;
use crate::form::invalid_input;
use crate::row_size::check_growth;
use crate::tags::has_case_sensitive_tags;
use crate::{Iam, IamOperation, ResponseValue};
use kms_authz::{Action, Authorized, Parameter, Parameters};
use kms_domain::model::iam::IamResource;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AccountId, IamId, IamKind};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use kms_service::change::{AppliedChange, AuthorizedChange};
use std::sync::Arc;

/// The resource that a request names. The path matters only for a new resource and for a managed policy.
#[derive(Debug, Clone, Copy)]
pub struct Target<'t> {
    pub(crate) kind: IamKind,
    pub(crate) name: &'t str,
    pub(crate) path: &'t str,
}

/// The caller's authorization for a resource, and the resource's row if it exists.
pub(crate) struct AuthorizedTarget {
    pub(crate) allowed: Authorized,
    pub(crate) row: Option<Arc<IamResource>>,
}

impl Iam {
    pub(crate) fn account(&self) -> AccountId {
        self.call.account()
    }

    /// Reads the parameter that names a resource of this kind, such as `UserName`.
    pub(crate) fn target(&self, kind: IamKind) -> Result<Target<'_>, OperationError> {
        let name = match kind {
            IamKind::User => self.form.required("UserName")?,
            IamKind::Group => self.form.required("GroupName")?,
            IamKind::Role => self.form.required("RoleName")?,
            IamKind::Policy => return self.policy_target(),
            IamKind::Provider => return self.provider_target(),
        };
        Ok(Target {
            kind,
            name,
            path: "/",
        })
    }

    /// Reads `PolicyArn`, which must name a managed policy of the caller's account.
    fn policy_target(&self) -> Result<Target<'_>, OperationError> {
        let arn = self.form.required("PolicyArn")?;
        let start = format!("arn:aws:iam::{}:policy/", self.account());
        let named = arn.strip_prefix(&start).ok_or_else(|| self.foreign_policy(arn))?;
        let name = named.rsplit('/').next().unwrap_or(named);
        // The path lies between `policy` and the name, and includes both slashes.
        let from = start.len() - 1;
        let path = &arn[from..arn.len() - name.len()];
        let kind = IamKind::Policy;
        Ok(Target { kind, name, path })
    }

    /// The error for a `PolicyArn` that is not in the caller's account.
    fn foreign_policy(&self, arn: &str) -> OperationError {
        if !self.call.action.is_change || !is_policy_arn(arn) {
            return no_policy(arn);
        }
        let verb = match self.call.action.name {
            "DeletePolicy" => "delete",
            "DeletePolicyVersion" => "delete policy versions for",
            _ => "update",
        };
        KmsError::AccessDenied(format!("Cannot {verb} policies outside your own account.")).into()
    }

    /// The error for a missing resource. For a policy, it names the ARN and any requested version.
    pub(crate) fn not_found(&self, target: Target<'_>) -> OperationError {
        match (
            target.kind,
            self.form.get("PolicyArn"),
            self.form.get("VersionId"),
        ) {
            (IamKind::Policy, Some(arn), Some(version)) => no_policy_version(arn, version),
            (IamKind::Policy, Some(arn), None) => {
                KmsError::NotFound(format!("Policy {arn:.256} was not found.")).into()
            }
            _ => no_such_entity(target),
        }
    }

    /// Authorizes an operation that names no resource.
    pub(crate) async fn authorize_on_account(&self) -> Result<(), OperationError> {
        let account = self.account();
        let authorize =
            |authorizer: &Authorizer<'_, IamOperation>| authorizer.iam(account, |_| "*".to_owned()).map(drop);
        self.service.read(&self.call, authorize).await
    }

    /// Reads `OpenIDConnectProviderArn`, which must name a provider of the caller's account.
    fn provider_target(&self) -> Result<Target<'_>, OperationError> {
        let arn = self.form.required("OpenIDConnectProviderArn")?;
        let start = format!("arn:aws:iam::{}:oidc-provider/", self.account());
        let name = arn.strip_prefix(&start).ok_or_else(|| no_provider(arn))?;
        Ok(Target {
            kind: IamKind::Provider,
            name,
            path: "/",
        })
    }

    /// Authorizes the call for `target`, whether or not that resource exists, and looks it up.
    pub(crate) fn authorize_target(
        &self,
        authorizer: &Authorizer<'_, IamOperation>,
        target: Target<'_>,
    ) -> Result<AuthorizedTarget, OperationError> {
        let Target { kind, name, path } = target;
        let account = self.account();
        let named = |state: &State| {
            let row = state.iam_named(account, kind, name).cloned();
            row.filter(|row| kind != IamKind::Policy || row.path == path)
        };
        let absent = || format!("arn:aws:iam::{account}:{}{path}{name}", kind.as_str());

        let authorizer = authorizer.with_parameters(&self.parameters);
        let allowed = authorizer.iam(account, |state| named(state).map_or_else(absent, |row| row.arn()))?;
        let row = named(allowed.state());

        // Renaming or moving a resource also requires permission on its new ARN.
        if let Some(arn) = row.as_ref().and_then(|row| self.renamed_arn(row)) {
            authorizer.iam(account, |_| arn)?;
        }
        if let Some(stored_spellings) = row.as_ref().and_then(|row| self.stored_tag_spellings(row)) {
            authorizer
                .with_parameters(&stored_spellings)
                .iam(account, |state| named(state).map_or_else(absent, |row| row.arn()))?;
        }

        Ok(AuthorizedTarget { allowed, row })
    }

    /// Returns the tagging action that a caller also needs in order to create a resource with tags.
    fn tagging_action(&self, kind: IamKind, tags: &Tags) -> Option<Action> {
        let is_new = self.call.action.name.starts_with("Create");
        let tag = match kind {
            IamKind::User => "TagUser",
            IamKind::Role => "TagRole",
            IamKind::Policy => "TagPolicy",
            IamKind::Provider => "TagOpenIDConnectProvider",
            IamKind::Group => return None,
        };
        (is_new && !tags.is_empty()).then_some(Action::Iam(tag))
    }

    /// Returns `aws:TagKeys` with the stored spellings of the request's tag keys, if they differ.
    ///
    /// The tag keys of users and roles are replaced and removed without regard to case, but conditions
    /// compare them exactly. The call must therefore be authorized for both spellings.
    fn stored_tag_spellings(&self, row: &IamResource) -> Option<Parameters> {
        if has_case_sensitive_tags(row.kind()) {
            return None;
        }
        let mut named = self.form.list("TagKeys");
        named.extend(self.form.structures("Tags").filter_map(|tag| tag.get("Key")));
        let named: Vec<_> = named
            .into_iter()
            .map(|name| (name, name.to_lowercase()))
            .collect();
        let matches_request = |stored: &&String| {
            let lower_case = stored.to_lowercase();
            named
                .iter()
                .any(|(name, name_in_lower_case)| name != stored && *name_in_lower_case == lower_case)
        };
        let stored: Vec<String> = row.tags.keys().filter(matches_request).cloned().collect();
        (!stored.is_empty()).then(|| {
            let mut parameters = Parameters::default();
            parameters.add("aws:tagkeys", Parameter::Many(stored));
            parameters
        })
    }

    /// Returns the resource's new ARN, if the request changes its name or path.
    fn renamed_arn(&self, row: &IamResource) -> Option<String> {
        let name = self.form.get(match row.kind() {
            IamKind::Group => "NewGroupName",
            _ => "NewUserName",
        });
        let path = self.form.get("NewPath");
        (name.is_some() || path.is_some()).then(|| {
            let kind = row.kind().as_str();
            let path = path.unwrap_or(&row.path);
            let name = name.unwrap_or(&row.name);
            format!("arn:aws:iam::{}:{kind}{path}{name}", row.account)
        })
    }

    /// Like [`Self::authorize_target`], but fails if the resource does not exist.
    pub(crate) fn authorize_existing(
        &self,
        authorizer: &Authorizer<'_, IamOperation>,
        target: Target<'_>,
    ) -> Result<(Authorized, Arc<IamResource>), OperationError> {
        let AuthorizedTarget { allowed, row } = self.authorize_target(authorizer, target)?;
        Ok((allowed, row.ok_or_else(|| self.not_found(target))?))
    }

    /// Authorizes the call for an existing resource, and builds a response from its row.
    pub(crate) async fn read_resource<T>(
        &self,
        target: Target<'_>,
        answer: impl Fn(&State, &IamResource) -> Result<T, OperationError>,
    ) -> Result<T, OperationError> {
        let answer = |authorizer: &Authorizer<'_, IamOperation>| {
            let (allowed, row) = self.authorize_existing(authorizer, target)?;
            answer(allowed.state(), &row)
        };
        self.service.read(&self.call, answer).await
    }

    /// Authorizes the call and stores the row that `decide` computes from the current row, if any. `tags` are
    /// the tags that the request sets, for conditions to evaluate.
    pub(crate) async fn put(
        &self,
        target: Target<'_>,
        tags: &Tags,
        decide: impl Fn(&State, Option<&IamResource>) -> Result<IamResource, OperationError>,
    ) -> Result<AppliedChange<AuthorizedTarget>, OperationError> {
        self.service
            .change_iam(
                &self.call,
                self.form.parameters(),
                |authorizer| {
                    let authorizer = authorizer.with_tags(tags);
                    if let Some(tagging_action) = self.tagging_action(target.kind, tags) {
                        self.authorize_target(&authorizer.for_action(tagging_action), target)?;
                    }
                    self.authorize_target(&authorizer, target)
                },
                |found| {
                    if let Some(current) = &found.row {
                        self.check_modifiable(current)?;
                    }
                    let row = decide(found.allowed.state(), found.row.as_deref())?;
                    check_fenced_change(found.allowed.state(), self.call.action, &row)?;
                    check_growth(found.row.as_deref(), &row)?;
                    Ok(AuthorizedChange::new(
                        &found.allowed,
                        Command::PutIamResource(Box::new(row)),
                    ))
                },
            )
            .await
    }

    /// Authorizes the call and applies `edit` to an existing resource.
    pub(crate) async fn edit(
        &self,
        target: Target<'_>,
        edit: impl Fn(&State, &mut IamResource) -> Result<(), OperationError>,
    ) -> Result<AppliedChange<AuthorizedTarget>, OperationError> {
        self.put(target, &Tags::new(), |state, row| {
            let mut row = row.ok_or_else(|| self.not_found(target))?.clone();
            edit(state, &mut row)?;
            Ok(row)
        })
        .await
    }

    /// Returns the row of a new resource, with only its identity, name and path set.
    pub(crate) fn new_resource(&self, state: &State, target: Target<'_>, id: IamId) -> IamResource {
        let home = state.region().map(|region| region.name.clone());
        let home = home.unwrap_or_else(|| self.call.context.region.clone());
        let now = self.call.context.time;
        IamResource {
            path: target.path.to_owned(),
            ..IamResource::new(id, self.account(), target.name, now, home)
        }
    }

    /// Generates a unique id for a new resource.
    pub(crate) fn new_id(&self, kind: IamKind) -> IamId {
        IamId::from_random(kind, self.service.keyring.random_bytes())
    }
}

/// Returns the resource's row after a change.
pub(crate) fn changed_row(
    changed: &AppliedChange<AuthorizedTarget>,
    target: Target<'_>,
) -> Result<Arc<IamResource>, OperationError> {
    let account = changed.allowed.allowed.ruling().caller.principal().account();
    let row = changed.state().iam_named(account, target.kind, target.name);
    row.cloned().ok_or_else(|| no_such_entity(target))
}

/// Deletes a resource, unless it still has policies or group memberships.
pub(crate) async fn delete(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let target = iam.target(kind)?;
    iam.edit(target, |_, row| {
        let conflict = if !row.attached_policies.is_empty() {
            Some("Cannot delete entity, must detach all policies first.")
        } else if !row.inline_policies.is_empty() {
            Some("Cannot delete entity, must delete policies first.")
        } else if !row.groups.is_empty() {
            Some("Cannot delete entity, must remove users from group first.")
        } else {
            None
        };
        if let Some(conflict) = conflict {
            return Err(KmsError::IdentityConflict(conflict.into()).into());
        }
        *row = row.ended();
        Ok(())
    })
    .await?;
    Ok(ResponseValue::none())
}

/// The error for a missing resource, in AWS's wording.
pub(crate) fn no_such_entity(target: Target<'_>) -> OperationError {
    let Target { kind, name, path } = target;
    KmsError::NotFound(match kind {
        IamKind::Policy => format!("Policy {path}{name} does not exist or is not attachable."),
        IamKind::Provider => return no_provider(name),
        _ => format!("The {} with name {name} cannot be found.", kind.as_str()),
    })
    .into()
}

fn no_provider(arn: &str) -> OperationError {
    let arn: String = arn.chars().take(256).collect();
    KmsError::NotFound(format!("OpenIDConnect Provider not found for arn {arn}")).into()
}

/// The error for an ARN that names no managed policy, or is malformed.
pub(crate) fn no_policy(arn: &str) -> OperationError {
    if is_policy_arn(arn) {
        return KmsError::NotFound(format!("Policy {arn:.256} does not exist or is not attachable.")).into();
    }
    let text = format!("ARN {arn:.256} is not valid.");
    if arn.starts_with("arn:") {
        invalid_input(text)
    } else {
        KmsError::Validation(text).into()
    }
}

pub(crate) fn no_policy_version(arn: &str, version: &str) -> OperationError {
    let text = format!("Policy {arn:.256} version {version:.64} does not exist or is not attachable.");
    KmsError::NotFound(text).into()
}

pub(crate) fn is_policy_arn(arn: &str) -> bool {
    let parts: Vec<_> = arn.splitn(6, ':').collect();
    matches!(parts[..], ["arn", _, "iam", "", _, resource] if resource.starts_with("policy/"))
}
