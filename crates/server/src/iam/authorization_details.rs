//! GetAccountAuthorizationDetails: everything that auditors want to know of an account's users, groups, roles and policies.

use super::attached_policies::name_and_arn;
use super::documents::document_shown;
use super::form::violation;
use super::managed_policies::{built_in_shown, shown as policy_shown, version_shown};
use super::pages::place;
use super::tags::tags_shown;
use super::{Answer, Iam, IamOperation, groups, roles, users};
use crate::errors::OperationError;
use crate::service::authorization::Asked;
use kms_domain::State;
use kms_domain::iam::{BUILT_IN_POLICIES, BuiltInPolicy, IamResource};
use kms_domain::vocabulary::IamKind;
use std::sync::Arc;

/// The kinds in the order of the pages, with the names of their filter and list. Policies that every account has come last.
const KINDS: [(&str, &str); 5] = [
    ("User", "UserDetailList"),
    ("Group", "GroupDetailList"),
    ("Role", "RoleDetailList"),
    ("LocalManagedPolicy", "Policies"),
    ("AWSManagedPolicy", "Policies"),
];

/// What a page has an entry for.
enum Row<'s> {
    Own(&'s Arc<IamResource>),
    BuiltIn(&'static BuiltInPolicy),
}

pub(super) async fn get(iam: &Iam) -> Result<Answer, OperationError> {
    let account = iam.account();
    let wanted = iam.form.list("Filter");
    let names = KINDS.map(|(name, _)| name);
    if !wanted.iter().all(|filter| names.contains(filter)) {
        return Err(violation("filter", &format!("be one of {}", names.join(", "))));
    }
    let details = |asked: &Asked<'_, IamOperation>| {
        let allowed = asked.iam(account, |_| "*".to_owned())?;
        let state = allowed.state();
        let of = |number: usize, kind: IamKind| {
            state
                .iam_of(account, kind)
                .map(move |row| (number, place(&row), Row::Own(row)))
        };
        let own = of(0, IamKind::User)
            .chain(of(1, IamKind::Group))
            .chain(of(2, IamKind::Role))
            .chain(of(3, IamKind::Policy));
        let is_used = |policy: &&BuiltInPolicy| {
            let mut referring = policy.id().into_iter().flat_map(|id| state.iam_referring_to(id));
            referring.any(|row| row.account == account)
        };
        let built_in = BUILT_IN_POLICIES.iter().filter(is_used);
        let built_in = built_in.map(|policy| (4, policy.name.to_owned(), Row::BuiltIn(policy)));
        let is_wanted = |number: usize| wanted.is_empty() || wanted.contains(&KINDS[number].0);
        let mut rows: Vec<_> = own
            .chain(built_in)
            .filter(|(number, ..)| is_wanted(*number))
            .collect();
        rows.sort_by(|(one, one_place, _), (other, other_place, _)| {
            (one, one_place).cmp(&(other, other_place))
        });
        let (entries, marker) = iam.cut(
            rows.into_iter(),
            |(number, place, _)| format!("{number} {place}"),
            |(number, _, row)| (KINDS[number].1, shown(iam, state, &row)),
        )?;
        let mut lists = [
            ("UserDetailList", vec![]),
            ("GroupDetailList", vec![]),
            ("RoleDetailList", vec![]),
            ("Policies", vec![]),
        ];
        for (name, entry) in entries {
            let list = lists.iter_mut().find(|(list, _)| *list == name);
            list.into_iter().for_each(|(_, list)| list.push(entry.clone()));
        }
        let answer = lists
            .into_iter()
            .fold(Answer::none(), |answer, (name, list)| answer.with(name, list));
        Ok(answer.with_marker(marker))
    };
    iam.service.look(&iam.call, details).await
}

fn shown(iam: &Iam, state: &State, row: &Row<'_>) -> Answer {
    let row = match row {
        Row::Own(row) => row,
        Row::BuiltIn(policy) => {
            let version = version_shown(1, 1, super::managed_policies::BUILT_IN_DATE);
            let version = version.with("Document", document_shown(policy.document));
            return built_in_shown(state, iam.account(), policy).with("PolicyVersionList", vec![version]);
        }
    };
    match row.kind() {
        IamKind::User => {
            let groups = row.groups.iter().filter_map(|id| state.iam_resource(id));
            let groups = groups.map(|group| group.name.as_str().into());
            policies_of(state, row, "UserPolicyList", users::shown(state, row, false))
                .with("Tags", tags_shown(row))
                .with("GroupList", groups.collect::<Vec<Answer>>())
        }
        IamKind::Group => policies_of(state, row, "GroupPolicyList", groups::shown(row)),
        IamKind::Role => policies_of(state, row, "RolePolicyList", roles::shown(state, row, true))
            .with("Tags", tags_shown(row))
            .with("RoleLastUsed", roles::last_use_shown(iam, row))
            .with("InstanceProfileList", Vec::new()),
        IamKind::Policy => {
            let versions = row.versions.iter().map(|(number, version)| {
                version_shown(*number, row.default_version, version.creation_date)
                    .with("Document", document_shown(&version.document))
            });
            policy_shown(state, row).with("PolicyVersionList", versions.collect::<Vec<_>>())
        }
        // Not among them.
        IamKind::Provider => Answer::none(),
    }
}

/// The same with the policies that it has of its own, and those attached to it.
fn policies_of(state: &State, row: &IamResource, inline: &'static str, answer: Answer) -> Answer {
    let own = row.inline_policies.iter().map(|(name, document)| {
        Answer::one("PolicyName", name.as_str()).with("PolicyDocument", document_shown(document))
    });
    let attached = row
        .attached_policies
        .iter()
        .filter_map(|id| name_and_arn(state, id));
    let attached = attached.map(|(name, arn)| Answer::one("PolicyName", name).with("PolicyArn", arn));
    answer
        .with(inline, own.collect::<Vec<_>>())
        .with("AttachedManagedPolicies", attached.collect::<Vec<_>>())
}
