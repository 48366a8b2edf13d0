//! For the same revision of a protected key, its partner decides as its owner does.

use super::{Account, DECRYPT, ENCRYPT};
use crate::tests::{context, request};
use crate::{Action, Context, Parameters, Request, Resource, Verdict, evaluate};
use kms_domain::model::command::SetAlias;
use kms_domain::model::multi_region::{Link, MultiRegion, Role};
use kms_domain::model::rows::KeyUsageRow;
use kms_domain::vocabulary::{Epoch, Incarnation, KeyId, KeyReference, RegionName, Timestamp};
use kms_domain::{Command, Operation, Row, State};
use proptest::prelude::*;
use proptest::sample::select;
use std::sync::Arc;

const OWNER: &str = "us-east-1";
const PARTNER: &str = "eu-west-1";
const NOW: Timestamp = Timestamp(1_000_000_000);
const DISABLE: Action = Action::Kms(Operation::DisableKey);

/// Statements about everything in which two copies could differ.
fn statements(principal: &'static str) -> impl Strategy<Value = String> {
    let conditions = select(vec![
        ("StringEquals", "aws:RequestedRegion", OWNER),
        ("StringEquals", "aws:RequestedRegion", PARTNER),
        ("StringNotEquals", "aws:RequestedRegion", PARTNER),
        ("StringEquals", "aws:ResourceTag/Team", "payroll"),
        ("StringEquals", "kms:RequestAlias", "alias/app"),
        ("ForAnyValue:StringEquals", "kms:ResourceAliases", "alias/app"),
        ("Bool", "kms:MultiRegion", "true"),
        ("Bool", "kms:MultiRegion", "false"),
        ("StringEquals", "kms:MultiRegionKeyType", "REPLICA"),
        ("NumericGreaterThan", "kms:TrailingDaysWithoutKeyUsage", "5"),
        ("NumericLessThan", "kms:TrailingDaysWithoutKeyUsage", "5"),
    ])
    .prop_filter("key policies reject these", move |(_, key, _)| {
        principal.is_empty() || !key.contains(":Resource")
    });
    let parts = (
        select(vec!["Allow", "Allow", "Deny"]),
        select(vec!["*", "*", "Decrypt"]),
        select(vec!["*", OWNER, PARTNER]),
        conditions,
    );
    let statement = parts.prop_map(move |(effect, action, region, (operator, key, value))| {
        format!(
            r#"{{"Effect":"{effect}",{principal}"Action":"kms:{action}","Resource":"arn:aws:kms:{region}:111122223333:key/*",
                "Condition":{{"{operator}":{{"{key}":"{value}"}}}}}}"#
        )
    });
    prop::collection::vec(statement, 1..6).prop_map(|all| all.join(","))
}

/// Returns the state of `region` once the key is protected. In the partner, the alias names one of its own keys.
fn protected_in(ordinary: &State, region: &str) -> State {
    let owner: RegionName = OWNER.parse().expect("region");
    let rows = ordinary
        .rows()
        .filter(|row| region == OWNER || !matches!(row, Row::KeyUsage(_)));
    State::from_rows(rows.map(|mut row| {
        match &mut row {
            Row::Region(row) => Arc::make_mut(row).name = region.parse().expect("region"),
            Row::Alias(row) if region != OWNER => Arc::make_mut(row).key_id = KeyId::uuid([8; 16]),
            Row::Key(key) => {
                let link = Link {
                    in_force: true,
                    owner: Some(owner.clone()),
                    aliases: ordinary.aliases_of_key(&key.name).cloned().collect(),
                    ..Link::default()
                };
                let mut copy = MultiRegion::first(
                    Epoch {
                        counter: 1,
                        region: owner.clone(),
                        incarnation: Incarnation([1; 16]),
                    },
                    Incarnation([2; 16]),
                );
                copy.role = if region == OWNER {
                    Role::Primary
                } else {
                    Role::Replica
                };
                copy.link = Some(Box::new(link));
                Arc::make_mut(key).multi_region = Some(Box::new(copy));
            }
            _ => {}
        }
        row
    }))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn partner_allows_nothing_that_the_owner_denies(
        of_user in statements(""),
        of_key in prop::option::of(statements(r#""Principal":{"AWS":"111122223333"},"#)),
    ) {
        compare(&of_user, of_key.as_deref());
    }
}

/// The key was just used in its owner, but is old enough to look unused to its partner.
#[test]
fn partner_does_not_disable_a_key_that_only_looks_unused() {
    let if_unused = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*",
        "Condition":{"NumericGreaterThanIfExists":{"kms:TrailingDaysWithoutKeyUsage":"5"}}}"#;
    compare(if_unused, None);
}

fn compare(of_user: &str, of_key: Option<&str>) {
    let mut account = Account::new();
    let key = account.key;
    account.restrict(of_user);
    if let Some(statements) = of_key {
        account.put_key_policy(statements);
    }
    account.identities.run(Command::CreateAlias(SetAlias {
        alias: "alias/app".parse().expect("alias"),
        key,
    }));
    let usage = KeyUsageRow {
        key,
        operation: Operation::Encrypt,
        at: NOW,
        request_id: None,
    };
    let ordinary = State::from_rows(account.state().rows().chain([Row::KeyUsage(Arc::new(usage))]));
    let (owner, partner) = (protected_in(&ordinary, OWNER), protected_in(&ordinary, PARTNER));
    for reference in [
        KeyReference::KeyId(key.key_id),
        "alias/app".parse().expect("alias"),
    ] {
        assert!(partner.resolve(key.account, &reference).is_err());
        for action in [ENCRYPT, DECRYPT, DISABLE] {
            let allows = |state: &State, region: &str| {
                let context = Context {
                    region: region.parse().expect("region"),
                    addressed_region: (region != OWNER).then(|| OWNER.parse().expect("region")),
                    time: NOW,
                    ..context(&account.caller())
                };
                let found = state.resolve_for(key.account, &reference, context.addressed_region.as_ref());

                // The service asks the owner for the key's last use.
                let mut parameters = Parameters::default();
                parameters.unflushed_use = (region != OWNER).then_some(NOW);
                let request = Request {
                    parameters: &parameters,
                    ..request(&context, action, vec![Resource::Key(found.expect("the key"))])
                };
                evaluate(state, &request).verdict == Verdict::Allow
            };
            let (expected, at_partner) = (allows(&ordinary, OWNER), allows(&partner, PARTNER));
            assert_eq!(allows(&owner, OWNER), expected, "the conversion changed {action}");
            assert_eq!(at_partner, expected, "{action}");
        }
    }
}
