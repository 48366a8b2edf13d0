//! Tests hypothetical requests, and the names of the policies that decisions cite.

use super::{Account, ENCRYPT};
use crate::tests::{USER, context, request};
use crate::{PrincipalPolicies, SimulatedRequest, evaluate, reads_condition_key, would_allow};
use kms_domain::model::iam::{ADMINISTRATOR_ACCESS, IamResource, PolicyVersion};
use kms_domain::model::policy_text::PolicyText;
use kms_domain::vocabulary::{IamId, IamKind, Timestamp};
use kms_policy::{Document, Kind};
use std::collections::{BTreeMap, BTreeSet};

const ALLOW: &str = r#"{"Statement":{"Effect":"Allow","Action":"kms:*","Resource":"*"}}"#;
const BY_TEAM: &str = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*",
    "Condition":{"StringEquals":{"aws:ResourceTag/Team":"payroll"}}}"#;

const SIMULATED: SimulatedRequest<'static> = SimulatedRequest {
    action: "kms:Encrypt",
    resource: "arn:aws:kms:us-east-1:111122223333:key/1",
    context: &BTreeMap::new(),
    resource_policy: None,
    resource_owner: None,
    caller_arn: None,
    documents: &[],
    boundary: None,
};

fn key_policy_for(principal: &str) -> Document {
    let text = ALLOW.replace(
        r#""Action""#,
        &format!(r#""Principal":{{"AWS":"{principal}"}},"Action""#),
    );
    Document::parse(&text, Kind::Key).expect("a policy")
}

#[test]
fn simulation_reads_condition_keys_from_the_given_context() {
    let mut account = Account::new();
    account.restrict(BY_TEAM);
    let user = account.user();
    let policies = PrincipalPolicies::of(account.state(), &user);
    assert_eq!(
        policies.condition_keys(),
        BTreeSet::from(["aws:resourcetag/team"])
    );
    assert!(!policies.simulate(&SIMULATED).allowed);
    for (team, expected) in [("payroll", true), ("sales", false)] {
        let context = &BTreeMap::from([("aws:resourcetag/team".to_owned(), vec![team.to_owned()])]);
        let decision = policies.simulate(&SimulatedRequest { context, ..SIMULATED });
        assert_eq!(decision.allowed, expected, "{team}");
    }
}

#[test]
fn simulation_takes_the_owner_from_the_arn_if_it_has_an_account() {
    let account = Account::new();
    let user = account.user();
    let policies = PrincipalPolicies::of(account.state(), &user);
    for (resource, expected) in [
        ("arn:aws:kms:us-east-1:111122223333:key/1", true),
        ("arn:aws:kms:us-east-1:444455556666:key/1", false),
        ("arn:aws:kms:us-east-1:*:key/1", true),
    ] {
        let decision = policies.simulate(&SimulatedRequest {
            resource,
            ..SIMULATED
        });
        assert_eq!(decision.allowed, expected, "{resource}");
    }
}

#[test]
fn simulation_matches_the_resource_policy_against_the_caller() {
    let mut account = Account::new();
    account.restrict(BY_TEAM);
    let (user, role) = (account.user(), account.create_role("job", 1));
    let bob = "arn:aws:iam::111122223333:user/bob";
    for (principal, named, caller_arn, expected) in [
        (&user, user.id.as_str(), None, true),
        (&user, user.id.as_str(), Some(USER), true),
        (&user, user.id.as_str(), Some(bob), false),
        (&user, bob, Some(bob), true),
        (&user, USER, None, true),
        (&role, &role.arn(), None, true),
        (&role, &role.session_arn("simulated"), None, true),
    ] {
        let decision = PrincipalPolicies::of(account.state(), principal).simulate(&SimulatedRequest {
            resource_policy: Some(&key_policy_for(named)),
            caller_arn,
            ..SIMULATED
        });
        assert_eq!(decision.allowed, expected, "{named}, {caller_arn:?}");
    }
}

#[test]
fn policies_are_named_in_the_order_of_evaluation() {
    let mut account = Account::new();
    let user = account.user();
    let new = |kind, name| {
        let id = IamId::from_random(kind, [1; 17]);
        IamResource::new(id, user.account, name, Timestamp(1), user.home.clone())
    };
    let inline = |names: &[&str]| -> BTreeMap<String, PolicyText> {
        names
            .iter()
            .map(|name| ((*name).to_owned(), ALLOW.into()))
            .collect()
    };
    let version = PolicyVersion {
        document: ALLOW.into(),
        creation_date: Timestamp(1),
    };
    let managed = IamResource {
        versions: BTreeMap::from([(1, version)]),
        default_version: 1,
        ..new(IamKind::Policy, "managed")
    };
    let group = IamResource {
        inline_policies: inline(&["third"]),
        attached_policies: BTreeSet::from([managed.id]),
        ..new(IamKind::Group, "staff")
    };
    let member = IamResource {
        inline_policies: inline(&["first", "second"]),
        groups: BTreeSet::from([group.id]),
        ..user.clone()
    };
    for row in [managed, group.clone(), member.clone()] {
        account.put(row);
    }
    let caller = account.caller();
    let decision = evaluate(
        account.state(),
        &request(&context(&caller), ENCRYPT, vec![account.resource()]),
    );
    let policies = PrincipalPolicies::of(account.state(), &member);
    let names = ["first", "second", ADMINISTRATOR_ACCESS.name, "third", "managed"];
    for index in 0..=names.len() {
        let expected = names.get(index).copied();
        assert_eq!(policies.policy_name(index), expected);
        assert_eq!(decision.policy_name(account.state(), &caller, index), expected);
    }

    // A change to the group shifts the indexes, so the earlier decision names nothing.
    let stored = account.state().iam_resource(&group.id).expect("its row");
    account.put(IamResource {
        inline_policies: BTreeMap::new(),
        ..IamResource::clone(stored)
    });
    assert_eq!(decision.policy_name(account.state(), &caller, 3), None);
}

#[test]
fn proposed_key_policy_replaces_the_stored_one() {
    let account = Account::new();
    let context = context(&account.caller());
    let request = request(&context, ENCRYPT, vec![account.resource()]);
    let allowed = ["111122223333", "444455556666"]
        .map(|named| would_allow(account.state(), &request, &key_policy_for(named)));
    assert_eq!(allowed, [true, false]);
}

#[test]
fn condition_key_counts_as_read_only_if_a_policy_names_it() {
    let mut account = Account::new();
    account.restrict(BY_TEAM);
    let key = account.state().key(&account.key).expect("the key");
    let reads = |name| reads_condition_key(account.state(), &account.caller(), key, name);
    assert!(reads("aws:resourcetag/team") && !reads("aws:sourceip"));
}
