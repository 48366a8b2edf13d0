//! GetAccountAuthorizationDetails: all of an account's users, groups, roles and policies, for auditing tools.

use crate::attached_policies::name_and_arn;
use crate::documents::render_document;
use crate::form::violation;
use crate::managed_policies::{render as render_policy, render_built_in, render_version};
use crate::tags::render_tags;
use crate::{Iam, IamOperation, ResponseValue, groups, roles, users};
use itertools::Itertools;
use kms_domain::State;
use kms_domain::model::iam::{BUILT_IN_POLICIES, BuiltInPolicy, IamResource};
use kms_domain::vocabulary::IamKind;
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use std::sync::Arc;

/// Each `Filter` value and the response list that it selects, in page order.
const KINDS: [(&str, &str); 5] = [
    ("User", "UserDetailList"),
    ("Group", "GroupDetailList"),
    ("Role", "RoleDetailList"),
    ("LocalManagedPolicy", "Policies"),
    ("AWSManagedPolicy", "Policies"),
];

/// The kinds of resource that the first of [`KINDS`] select.
const OWN_KINDS: [IamKind; 4] = [IamKind::User, IamKind::Group, IamKind::Role, IamKind::Policy];

/// A resource to be listed.
enum Row<'s> {
    Own(&'s Arc<IamResource>),
    BuiltIn(&'static BuiltInPolicy),
}

pub(crate) async fn get(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let requested = iam.form.list("Filter");
    let names = KINDS.map(|(name, _)| name);
    if !requested.iter().all(|filter| names.contains(filter)) {
        return Err(violation("filter", &format!("be one of {}", names.join(", "))));
    }

    let details = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(account, |_| "*".to_owned())?;
        let state = allowed.state();
        let position = iam.position()?;

        let is_requested = |number: usize| requested.is_empty() || requested.contains(&KINDS[number].0);
        let own = OWN_KINDS
            .into_iter()
            .enumerate()
            .filter(|(number, _)| is_requested(*number))
            .flat_map(|(number, kind)| {
                let rows = position.resources_in(number, state, (account, kind));
                rows.map(move |(sort_key, row)| (sort_key, number, Row::Own(row)))
            });

        let is_used = |id| state.iam_referring_to(id, account, None).next().is_some();
        let number = OWN_KINDS.len();
        let built_in = BUILT_IN_POLICIES
            .iter()
            .filter(|policy| is_requested(number) && policy.id().is_some_and(is_used))
            .sorted_by_key(|policy| policy.name)
            .map(|policy| (format!("{number} {}", policy.name), number, Row::BuiltIn(policy)));

        let (entries, marker) = iam.paginate(
            own.chain(built_in),
            |(sort_key, ..)| sort_key.clone(),
            |(_, number, row)| (KINDS[number].1, render(iam, state, &row)),
        )?;

        let mut lists = [
            ("UserDetailList", vec![]),
            ("GroupDetailList", vec![]),
            ("RoleDetailList", vec![]),
            ("Policies", vec![]),
        ];
        for (name, entry) in entries {
            if let Some((_, list)) = lists.iter_mut().find(|(list, _)| *list == name) {
                list.push(entry);
            }
        }
        let answer = lists
            .into_iter()
            .fold(ResponseValue::none(), |answer, (name, list)| {
                answer.with(name, list)
            });
        Ok(answer.with_marker(marker))
    };

    iam.service.read(&iam.call, details).await
}

fn render(iam: &Iam, state: &State, row: &Row<'_>) -> ResponseValue {
    let row = match row {
        Row::Own(row) => row,
        Row::BuiltIn(policy) => {
            let version = render_version(1, 1, super::managed_policies::BUILT_IN_DATE);
            let version = version.with("Document", render_document(policy.document));
            return render_built_in(state, iam.account(), policy).with("PolicyVersionList", vec![version]);
        }
    };
    match row.kind() {
        IamKind::User => {
            let groups = row.groups.iter().filter_map(|id| state.iam_resource(id));
            let groups = groups.map(|group| group.name.as_str().into());
            policies_of(state, row, "UserPolicyList", users::render(state, row, false))
                .with("Tags", render_tags(row))
                .with("GroupList", groups.collect::<Vec<ResponseValue>>())
        }
        IamKind::Group => policies_of(state, row, "GroupPolicyList", groups::render(row)),
        IamKind::Role => policies_of(state, row, "RolePolicyList", roles::render(state, row, true))
            .with("Tags", render_tags(row))
            .with("RoleLastUsed", roles::render_last_use(iam, row))
            .with("InstanceProfileList", Vec::new()),
        IamKind::Policy => {
            let versions = row.versions.iter().map(|(number, version)| {
                render_version(*number, row.default_version, version.creation_date)
                    .with("Document", render_document(&version.document))
            });
            render_policy(state, row).with("PolicyVersionList", versions.collect::<Vec<_>>())
        }
        // This operation does not list providers.
        IamKind::Provider => ResponseValue::none(),
    }
}

/// Adds a resource's inline policies, under the member `inline`, and its attached policies.
fn policies_of(
    state: &State,
    row: &IamResource,
    inline: &'static str,
    answer: ResponseValue,
) -> ResponseValue {
    let own = row.inline_policies.iter().map(|(name, document)| {
        ResponseValue::one("PolicyName", name.as_str()).with("PolicyDocument", render_document(document))
    });
    let attached = row
        .attached_policies
        .iter()
        .filter_map(|id| name_and_arn(state, id));
    let attached = attached.map(|(name, arn)| ResponseValue::one("PolicyName", name).with("PolicyArn", arn));
    answer
        .with(inline, own.collect::<Vec<_>>())
        .with("AttachedManagedPolicies", attached.collect::<Vec<_>>())
}
