//! Managed policies and their versions.

use crate::attached_policies::name_and_arn;
use crate::documents::{MANAGED_POLICY_CHARS_MAX, render_document};
use crate::editing::{changed_row, no_policy, no_policy_version};
use crate::form::violation;
use crate::pages::{ALL_ITEMS, sort_key};
use crate::tags::render_tags;
use crate::{Form, Iam, IamOperation, ResponseValue};
use itertools::{Either, Itertools};
use kms_domain::limits::POLICY_VERSIONS_MAX;
use kms_domain::model::iam::{BUILT_IN_POLICIES, BuiltInPolicy, IamResource, PolicyVersion};
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::{AccountId, IamId, IamKind, Timestamp};
use kms_domain::{KmsError, State};
use kms_platform::errors::{Cause, OperationError};
use kms_service::authorization::Authorizer;

/// The creation and update date of the AWS managed policies, which have no real one.
pub(crate) const BUILT_IN_DATE: Timestamp = Timestamp(0);

pub(crate) fn render(state: &State, policy: &IamResource) -> ResponseValue {
    let newest = policy
        .versions
        .values()
        .map(|version| version.creation_date)
        .max();
    let answer = ResponseValue::one("PolicyName", policy.name.as_str())
        .with("PolicyId", policy.id.to_string())
        .with("Arn", policy.arn())
        .with("Path", policy.path.as_str())
        .with("DefaultVersionId", format!("v{}", policy.default_version));
    with_usage_counts(answer, state, (policy.account, policy.id))
        .with_some(
            "Description",
            Some(policy.description.as_str()).filter(|text| !text.is_empty()),
        )
        .with("CreateDate", policy.creation_date)
        .with("UpdateDate", newest.unwrap_or(policy.creation_date))
        .with("Tags", render_tags(policy))
}

pub(crate) fn render_built_in(state: &State, account: AccountId, policy: &BuiltInPolicy) -> ResponseValue {
    let id = policy.id();
    let answer = ResponseValue::one("PolicyName", policy.name)
        .with_some("PolicyId", id.map(|id| id.to_string()))
        .with("Arn", policy.arn())
        .with("Path", policy.path)
        .with("DefaultVersionId", "v1");
    let answer = match id {
        Some(id) => with_usage_counts(answer, state, (account, id)),
        None => answer,
    };
    answer
        .with("Description", policy.description)
        .with("CreateDate", BUILT_IN_DATE)
        .with("UpdateDate", BUILT_IN_DATE)
        .with("Tags", Vec::new())
}

/// Adds how often the account uses the policy as an attachment and as a permissions boundary.
fn with_usage_counts(
    answer: ResponseValue,
    state: &State,
    (account, id): (AccountId, IamId),
) -> ResponseValue {
    let count = |usage: Usage| {
        state
            .iam_referring_to(id, account, None)
            .filter(|row| usage.is_of(row, id))
            .count()
    };
    let attached = count(Usage::Attached);
    let bounding = count(Usage::Boundary);
    answer
        .with("AttachmentCount", attached)
        .with("PermissionsBoundaryUsageCount", bounding)
        .with("IsAttachable", true)
}

/// How a user, group or role uses a managed policy.
#[derive(Clone, Copy)]
enum Usage {
    Attached,
    Boundary,
    Either,
}

impl Usage {
    /// Reads `PolicyUsageFilter`.
    fn requested(form: &Form) -> Result<Self, OperationError> {
        let requested = form.one_of("PolicyUsageFilter", &["PermissionsPolicy", "PermissionsBoundary"])?;
        Ok(match requested {
            Some("PermissionsPolicy") => Self::Attached,
            Some(_) => Self::Boundary,
            None => Self::Either,
        })
    }

    fn is_of(self, row: &IamResource, policy: IamId) -> bool {
        let is_attached = row.attached_policies.contains(&policy);
        let is_boundary = row.boundary == Some(policy);
        match self {
            Self::Attached => is_attached,
            Self::Boundary => is_boundary,
            Self::Either => is_attached || is_boundary,
        }
    }
}

pub(crate) fn render_version(number: u32, default: u32, date: Timestamp) -> ResponseValue {
    ResponseValue::one("VersionId", format!("v{number}"))
        .with("IsDefaultVersion", number == default)
        .with("CreateDate", date)
}

impl Iam {
    /// If `PolicyArn` names an AWS managed policy, authorizes the call and returns that policy.
    pub async fn built_in(&self) -> Result<Option<&'static BuiltInPolicy>, OperationError> {
        let arn = self.form.required("PolicyArn")?;
        let Some(policy) = BuiltInPolicy::with_arn(arn) else {
            return Ok(None);
        };
        let account = self.account();
        let authorize =
            |authorizer: &Authorizer<'_, IamOperation>| authorizer.iam(account, |_| arn.to_owned()).map(drop);
        self.service.read(&self.call, authorize).await?;
        Ok(Some(policy))
    }

    /// Authorizes the call for an AWS managed policy, and builds a response from the state.
    async fn show_built_in(
        &self,
        answer: impl Fn(&State) -> Result<ResponseValue, OperationError>,
    ) -> Result<ResponseValue, OperationError> {
        let account = self.account();
        let arn = self.form.required("PolicyArn")?;
        let read = |authorizer: &Authorizer<'_, IamOperation>| {
            let allowed = authorizer.iam(account, |_| arn.to_owned())?;
            answer(allowed.state())
        };
        self.service.read(&self.call, read).await
    }

    fn version(&self) -> Result<u32, OperationError> {
        let text = self.form.required("VersionId")?;
        let number = text
            .strip_prefix('v')
            .filter(|number| number.starts_with(|c| matches!(c, '1'..='9')));
        let pattern = r"satisfy regular expression pattern: v[1-9][0-9]*(\.[A-Za-z0-9-]*)?";
        let number = number.ok_or_else(|| violation("versionId", pattern))?;
        number.parse().map_err(|_| self.no_version())
    }

    fn no_version(&self) -> OperationError {
        let [arn, version] = ["PolicyArn", "VersionId"].map(|name| self.form.get(name).unwrap_or_default());
        no_policy_version(arn, version)
    }
}

pub(crate) async fn create(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let target = iam.new_target(IamKind::Policy, "PolicyName")?;
    let document = iam.policy_document(MANAGED_POLICY_CHARS_MAX)?;
    let fill = |_: &State, row: &mut IamResource| {
        let version = PolicyVersion {
            document: document.clone(),
            creation_date: row.creation_date,
        };
        row.versions.insert(1, version);
        (row.default_version, row.last_version) = (1, 1);
        iam.form
            .description()?
            .unwrap_or_default()
            .clone_into(&mut row.description);
        Ok(())
    };
    let policy = iam.create(target, iam.form.case_sensitive_tags()?, fill, render);
    Ok(ResponseValue::one("Policy", policy.await?))
}

pub(crate) async fn get(iam: &Iam) -> Result<ResponseValue, OperationError> {
    if let Some(built_in) = iam.built_in().await? {
        return iam
            .show_built_in(|state| {
                Ok(ResponseValue::one(
                    "Policy",
                    render_built_in(state, iam.account(), built_in),
                ))
            })
            .await;
    }
    let policy = iam.read_resource(iam.target(IamKind::Policy)?, |state, row| Ok(render(state, row)));
    Ok(ResponseValue::one("Policy", policy.await?))
}

/// Lists customer managed and AWS managed policies, or only one kind if `Scope` selects it.
pub(crate) async fn list(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let usage = Usage::requested(&iam.form)?;
    let scope = iam.form.one_of("Scope", &["All", "AWS", "Local"])?;
    let prefix = iam.form.path_prefix()?;
    let only_attached = iam.form.flag("OnlyAttached")?;

    let list = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(account, |_| format!("arn:aws:iam::{account}:policy{prefix}"))?;
        let state = allowed.state();

        let is_wanted = |id: IamId| {
            let is_filtered = only_attached || !matches!(usage, Usage::Either);
            !is_filtered
                || state
                    .iam_referring_to(id, account, None)
                    .any(|row| usage.is_of(row, id))
        };
        let own = state
            .iam_from(account, IamKind::Policy, iam.position()?.head())
            .take_while(|_| scope != Some("AWS"))
            .filter(|row| row.path.starts_with(prefix) && is_wanted(row.id))
            .map(|row| (sort_key(&row), Either::Left(row)));
        let built_in = BUILT_IN_POLICIES
            .iter()
            .filter(|_| scope != Some("Local"))
            .filter(|policy| policy.path.starts_with(prefix) && policy.id().is_some_and(is_wanted))
            .map(|policy| {
                (
                    format!("{} ", policy.name.to_ascii_lowercase()),
                    Either::Right(policy),
                )
            })
            .sorted_by(|(one, _), (other, _)| one.cmp(other));

        iam.page(
            "Policies",
            own.merge_by(built_in, |(one, _), (other, _)| one <= other),
            |(sort_key, _)| sort_key.clone(),
            |(_, policy)| match policy {
                Either::Left(row) => render(state, row),
                Either::Right(built_in) => render_built_in(state, account, built_in),
            },
        )
    };

    iam.service.read(&iam.call, list).await
}

/// Deletes a policy. It must be unattached and have no version other than the default.
pub(crate) async fn delete(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.edit(iam.target(IamKind::Policy)?, |_, row| {
        if row.versions.len() > 1 {
            let text = "This policy has more than one version. Before you delete a policy, you must delete the policy's versions. \
                        The default version is deleted with the policy.";
            return Err(KmsError::IdentityConflict(text.into()).into());
        }
        *row = row.ended();
        Ok(())
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn create_version(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let target = iam.target(IamKind::Policy)?;
    let document = iam.policy_document(MANAGED_POLICY_CHARS_MAX)?;
    let is_default = iam.form.flag("SetAsDefault")?;

    let edit = |_: &State, row: &mut IamResource| {
        if row.versions.len() >= POLICY_VERSIONS_MAX {
            let error = KmsError::LimitExceeded(format!(
                "A managed policy can have up to {POLICY_VERSIONS_MAX} versions. Before you create a new version, \
                 you must delete an existing version."
            ));
            return Err(OperationError::Caused(error, Cause::PolicyVersionLimit));
        }

        row.last_version += 1;
        let version = PolicyVersion {
            document: document.clone(),
            creation_date: iam.call.context.time,
        };
        row.versions.insert(row.last_version, version);
        if is_default {
            row.default_version = row.last_version;
            row.close_disputes(&Setting::Policy);
        }
        Ok(())
    };
    let changed = iam.edit(target, edit).await?;

    let row = changed_row(&changed, target)?;
    let version = render_version(row.last_version, row.default_version, iam.call.context.time);
    Ok(ResponseValue::one("PolicyVersion", version))
}

pub(crate) async fn get_version(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let number = iam.version()?;
    if let Some(built_in) = iam.built_in().await? {
        if number != 1 {
            return Err(iam.no_version());
        }
        let version =
            render_version(1, 1, BUILT_IN_DATE).with("Document", render_document(built_in.document));
        return Ok(ResponseValue::one("PolicyVersion", version));
    }
    iam.read_resource(iam.target(IamKind::Policy)?, |_, row| {
        let version = row.versions.get(&number).ok_or_else(|| iam.no_version())?;
        let metadata = render_version(number, row.default_version, version.creation_date);
        let document = render_document(&version.document);
        Ok(ResponseValue::one(
            "PolicyVersion",
            metadata.with("Document", document),
        ))
    })
    .await
}

pub(crate) async fn list_versions(iam: &Iam) -> Result<ResponseValue, OperationError> {
    if iam.built_in().await?.is_some() {
        let version = render_version(1, 1, BUILT_IN_DATE);
        return iam.page_in_order("Versions", vec![version]);
    }
    iam.read_resource(iam.target(IamKind::Policy)?, |_, row| {
        // The newest version comes first.
        iam.page(
            "Versions",
            row.versions.iter().rev(),
            |(number, _)| format!("{:010}", u32::MAX - **number),
            |(number, version)| render_version(*number, row.default_version, version.creation_date),
        )
    })
    .await
}

pub(crate) async fn set_default_version(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let number = iam.version()?;
    iam.edit(iam.target(IamKind::Policy)?, |_, row| {
        if !row.versions.contains_key(&number) {
            return Err(iam.no_version());
        }
        row.default_version = number;
        row.close_disputes(&Setting::Policy);
        Ok(())
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn delete_version(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let number = iam.version()?;
    iam.edit(iam.target(IamKind::Policy)?, |_, row| {
        if row.default_version == number {
            let text = "Cannot delete the default version of a policy.";
            return Err(KmsError::IdentityConflict(text.into()).into());
        }
        let removed = row.versions.remove(&number);
        removed.map(drop).ok_or_else(|| iam.no_version())
    })
    .await?;
    Ok(ResponseValue::none())
}

/// Lists the users, groups and roles that use a policy.
pub(crate) async fn list_entities(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let arn = iam.form.required("PolicyArn")?;
    let usage = Usage::requested(&iam.form)?;
    let prefix = iam.form.path_prefix()?;
    let requested = iam.form.one_of(
        "EntityFilter",
        &["User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"],
    )?;

    let list = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(account, |_| arn.to_owned())?;
        let state = allowed.state();
        let policy =
            super::attached_policies::policy_with_arn(state, account, arn).ok_or_else(|| no_policy(arn))?;
        name_and_arn(state, &policy).ok_or_else(|| no_policy(arn))?;

        let entities = state
            .iam_referring_to(policy, account, iam.position()?.head().parse().ok())
            .filter(|row| usage.is_of(row, policy) && row.path.starts_with(prefix))
            .filter(|row| {
                requested.is_none_or(|requested| requested.eq_ignore_ascii_case(row.kind().as_str()))
            });
        let (entities, marker) =
            iam.paginate_with_default(ALL_ITEMS, entities, |row| row.id.to_string(), |row| row)?;

        let of = |kind: IamKind, name: &'static str, id: &'static str| -> Vec<ResponseValue> {
            let rows = entities.iter().filter(|row| row.kind() == kind);
            rows.map(|row| ResponseValue::one(name, row.name.as_str()).with(id, row.id.to_string()))
                .collect()
        };
        Ok(
            ResponseValue::one("PolicyGroups", of(IamKind::Group, "GroupName", "GroupId"))
                .with("PolicyUsers", of(IamKind::User, "UserName", "UserId"))
                .with("PolicyRoles", of(IamKind::Role, "RoleName", "RoleId"))
                .with_marker(marker),
        )
    };

    iam.service.read(&iam.call, list).await
}
