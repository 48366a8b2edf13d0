//! A report that evaluates one action of each group gives the same answers as one that evaluates all.

use super::Account;
use crate::condition_keys::documented_keys;
use crate::tests::{context, request};
use crate::{Action, AlikeActions, Caller, Parameters, Permission, Request, Resource, permissions};
use kms_domain::Operation;
use kms_policy::{ActionGroups, ActionSet, positions};
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeMap;

const EVERYTHING: &str = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*"}"#;

/// Checks each group against the evaluator, and returns how many there are.
fn checked_groups(account: &Account, caller: &Caller) -> usize {
    check_with(account, caller, &mut Outlined::new())
}

type Outlined = BTreeMap<(Vec<u8>, ActionSet), Vec<Permission>>;

/// Also checks that a group's permissions equal those that `known` has for its outline.
fn check_with(account: &Account, caller: &Caller, known: &mut Outlined) -> usize {
    let actions = Vec::from_iter(Action::on_keys().filter(|action| *action != Operation::RetireGrant.into()));
    let (state, context) = (account.state(), context(caller));
    let Resource::Key(key) = &account.resource() else {
        unreachable!("the resource is a key");
    };
    let mut groups = ActionGroups::of((1 << actions.len()) - 1);
    AlikeActions::new(&actions).split_for(&mut groups, state, (&context, caller), key);

    let evaluate = |action: Action| {
        let mut parameters = Parameters::default();
        parameters.add_defaults_of(action.key_operation());
        let request = Request {
            parameters: &parameters,
            ..request(&context, action, vec![account.resource()])
        };
        permissions(state, &request, None)
    };
    for &group in groups.sets() {
        let first = actions[group.trailing_zeros() as usize];
        let expected = evaluate(first);
        for other in positions(group).skip(1).map(|position| actions[position]) {
            assert_eq!(evaluate(other), expected, "{other} and {first}");
        }
        if let Some(outline) = groups.outline_of(group) {
            let earlier = known.entry((outline.to_vec(), group)).or_insert(expected.clone());
            assert_eq!(*earlier, expected, "{first}");
        }
    }
    groups.sets().len()
}

fn statements(principal: &'static str) -> impl Strategy<Value = String> {
    let parts = (
        select(vec!["Allow", "Allow", "Deny"]),
        select(vec!["Action", "Action", "NotAction"]),
        prop::collection::vec(
            select(vec!["kms:*", "kms:Decrypt", "kms:*Key*", "kms:Re*", "kms:List*"]),
            1..3,
        ),
        select(vec![
            "",
            "",
            r#","Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#,
            r#","Condition":{"StringEquals":{"kms:EncryptionContext:team":"a"}}"#,
            r#","Condition":{"StringEquals":{"kms:KeySpec":"SYMMETRIC_DEFAULT"}}"#,
            r#","Condition":{"StringEquals":{"aws:username":"${kms:PolicyName}"}}"#,
        ]),
    );
    let statement = parts.prop_map(move |(effect, element, actions, condition)| {
        format!(r#"{{"Effect":"{effect}",{principal}"{element}":{actions:?},"Resource":"*"{condition}}}"#)
    });
    prop::collection::vec(statement, 1..4).prop_map(|all| all.join(","))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn alike_actions_have_the_same_permissions(
        of_user in statements(""),
        of_key in statements(r#""Principal":{"AWS":["111122223333","444455556666"]},"#),
    ) {
        let mut account = Account::new();
        account.restrict(&of_user);
        account.put_key_policy(&of_key);
        let foreign = "arn:aws:iam::444455556666:user/other".parse().expect("a principal");
        checked_groups(&account, &account.caller());
        checked_groups(&account, &Caller::Administrator(foreign));
    }
}

/// The policies differ in one element each.
#[test]
fn equal_outlines_have_the_same_permissions() {
    let allow =
        r#"{"Sid":"a","Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"kms:*","Resource":"*"}"#;
    let deny = |team: &str| {
        format!(
            r#"{{"Effect":"Deny","Principal":"*","Action":"kms:Decrypt","Resource":"*",
                "Condition":{{"StringEquals":{{"kms:EncryptionContext:team":"{team}"}}}}}}"#
        )
    };
    let mut account = Account::new();
    account.restrict(EVERYTHING);
    let mut known = Outlined::new();
    let mut outlines_after = |statements: String| {
        account.put_key_policy(&statements);
        check_with(&account, &account.caller(), &mut known);
        known.len()
    };

    assert_eq!(outlines_after(format!("{allow},{}", deny("one"))), 1);
    assert_eq!(outlines_after(format!("{allow},{}", deny("two"))), 1);
    assert_eq!(outlines_after(format!("{},{allow}", deny("one"))), 2);
    for (from, to) in [
        (r#""a""#, r#""b""#),
        ("Allow", "Deny"),
        ("111122223333", "444455556666"),
        ("111122223333", "*"),
        (r#""Resource":"*""#, r#""Resource":"arn:aws:kms:*:*:key/other""#),
        (r#""Resource":"*""#, r#""Resource":"arn:aws:kms:*:*:key/*""#),
    ] {
        outlines_after(format!("{},{}", allow.replace(from, to), deny("one")));
    }
}

#[test]
fn no_condition_key_distinguishes_the_actions_of_a_group() {
    for key in documented_keys() {
        let key = if key.ends_with([':', '/']) {
            format!("{key}team")
        } else {
            key.to_owned()
        };
        let mut account = Account::new();
        account.restrict(&format!(
            r#"{{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":{{"Null":{{"{key}":"false"}}}}}}"#
        ));
        checked_groups(&account, &account.caller());
    }
}

#[test]
fn plain_policies_need_few_evaluations_and_costly_ones_all() {
    let groups_with = |denied: &str| {
        let mut account = Account::new();
        let deny = format!(
            r#"{{"Effect":"Deny","Action":[{denied}],"Resource":"*",
                "Condition":{{"Bool":{{"aws:SecureTransport":"false"}}}}}}"#
        );
        account.restrict(&format!("{EVERYTHING},{deny}"));
        checked_groups(&account, &account.caller())
    };
    assert_eq!(groups_with(r#""kms:*""#), 1);
    assert_eq!(groups_with(r#""kms:Decrypt","kms:Encrypt""#), 2);
    let costly = [r#""kms:*0*""#; 500].join(",");
    assert_eq!(groups_with(&costly), Action::on_keys().count() - 1);
}
