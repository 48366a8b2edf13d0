//! Generates callers, requests and condition keys.

use std::collections::BTreeMap;

use kms_policy::{Grantee, Kind};
use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::{Strategy, any};
use proptest::sample::select;

use super::conditions::MOMENTS;
use super::documents::{generous_policy, key_policy};
use crate::query::{CallerType, FactValue, Query, ResourceDocument};

pub(super) const OWNER: &str = "111111111111";
pub(super) const OTHER: &str = "222222222222";

pub(super) const KEY: &str = "arn:aws:kms:eu:111111111111:key/a1";

/// String values of condition keys. `*` and `?` are literal characters in a request.
const TEXTS: [&str; 10] = [
    "a",
    "A",
    "ab",
    "b",
    "*",
    "a*",
    "a?",
    "alice",
    "É",
    "${aws:username}",
];

pub(super) fn query() -> impl Strategy<Value = Query> {
    let request = (
        caller(),
        select(vec![
            "kms:Encrypt",
            "kms:Encrypt",
            "kms:Encrypt",
            "kms:Decrypt",
            "kms:DisableKey",
            "kms:RetireGrant",
        ]),
        select(vec![KEY, "arn:aws:kms:eu:111111111111:key/b2"]),
    );
    let documents = (
        weighted(0.9, key_policy()),
        vec(generous_policy(), 0..3),
        weighted(0.3, generous_policy()),
        vec(generous_policy(), 0..3),
    );
    (request, documents, facts(), weighted(0.15, any::<bool>())).prop_map(
        |((caller, action, resource), documents, facts, grant)| {
            let (account, arn, caller_type) = caller;
            let (key_policy, identity, boundary, session) = documents;
            let has_key_policy = key_policy.is_some();
            let is_session = matches!(caller_type, CallerType::Session { .. });
            Query {
                account: account.to_owned(),
                arn,
                action: action.to_owned(),
                resource: resource.to_owned(),
                owner: OWNER.to_owned(),
                facts,
                resource_policy: key_policy.map(|policy| ResourceDocument {
                    policy,
                    kind: Kind::Key,
                    ids: ids(),
                }),
                // The account root has no identity policies or boundary, and only sessions have session
                // policies.
                identity: if caller_type == CallerType::Root {
                    Vec::new()
                } else {
                    identity
                },
                boundary: boundary.filter(|_| caller_type != CallerType::Root),
                session: if is_session { session } else { Vec::new() },
                // Only keys have grants, and every key has a policy.
                grant: grant
                    .filter(|_| has_key_policy)
                    .map(|direct| match (is_session, direct) {
                        (false, true) => Grantee::User,
                        (false, false) => Grantee::Account,
                        (true, true) => Grantee::Session,
                        (true, false) => Grantee::Role,
                    }),
                caller_type,
            }
        },
    )
}

/// Generates users, role sessions and account roots. One user was recreated after the policies were stored.
fn caller() -> impl Strategy<Value = (&'static str, String, CallerType)> {
    // Unique ids in the other account end with that account's first digit.
    let in_account = |id: &str, account: &str| {
        if account == OWNER {
            id.to_owned()
        } else {
            format!("{id}2")
        }
    };
    let user = move |name: &'static str, id: &'static str| {
        move |account: &str| {
            (
                format!("arn:aws:iam::{account}:user/{name}"),
                CallerType::User {
                    id: in_account(id, account),
                },
            )
        }
    };
    let session = move |name: &'static str| {
        move |account: &str| {
            let role_arn = format!("arn:aws:iam::{account}:role/clerks");
            (
                format!("arn:aws:sts::{account}:assumed-role/clerks/{name}"),
                CallerType::Session {
                    role_arn,
                    role_id: in_account("AROA1", account),
                },
            )
        }
    };
    let account = select(vec![OWNER, OWNER, OWNER, OTHER]);
    (account, 0..12_u8).prop_map(move |(account, which)| {
        let (arn, caller_type) = match which {
            0..=4 => user("alice", "AIDA1")(account),
            5 => user("alice", "AIDA2")(account),
            6 => user("bob", "AIDA3")(account),
            7..=9 => session("monday")(account),
            10 => session("friday")(account),
            _ => (format!("arn:aws:iam::{account}:root"), CallerType::Root),
        };
        (account, arn, caller_type)
    })
}

/// The unique ids of the principals that policies name. The other account's Bob has none, so he is matched by
/// ARN.
fn ids() -> BTreeMap<String, String> {
    let named = [
        ("111111111111:user/alice", "AIDA1"),
        ("222222222222:user/alice", "AIDA12"),
        ("111111111111:user/bob", "AIDA3"),
        ("111111111111:role/clerks", "AROA1"),
        ("222222222222:role/clerks", "AROA12"),
    ];
    named
        .map(|(name, id)| (format!("arn:aws:iam::{name}"), id.to_owned()))
        .into()
}

fn facts() -> impl Strategy<Value = BTreeMap<String, FactValue>> {
    let one = |key: &'static str, values: &'static [&'static str]| {
        weighted(0.7, select(values))
            .prop_map(move |value| value.map(|value| (key.to_owned(), FactValue::One(value.to_owned()))))
    };
    let many = |key: &'static str| {
        weighted(0.8, vec(select(&TEXTS[..]), 0..3)).prop_map(move |values| {
            values.map(|values| {
                (
                    key.to_owned(),
                    FactValue::Many(values.into_iter().map(ToOwned::to_owned).collect()),
                )
            })
        })
    };
    let texts = (
        one("aws:username", &TEXTS),
        one("aws:principaltag/t", &TEXTS),
        one("kms:encryptioncontext:a", &TEXTS),
    );
    let lists = (many("kms:encryptioncontextkeys"), many("aws:tagkeys"));
    let others = (
        one(
            "kms:schedulekeydeletionpendingwindowindays",
            &["7", "10", "30", "9.5", "9.05", "-1", "0", "-1.25", "x"],
        ),
        one("aws:currenttime", MOMENTS),
        one("kms:multiregion", &["true", "false"]),
        one(
            "aws:sourceip",
            &[
                "10.0.0.1",
                "10.0.0.2",
                "10.0.1.1",
                "10.128.0.1",
                "2001:db8::1",
                "2001:db8::2",
                "192.0.2.7",
            ],
        ),
        one(
            "aws:principalarn",
            &[
                "arn:aws:iam::111111111111:user/alice",
                "arn:aws:iam::111111111111:role/clerks",
                "arn:aws:iam::1:user/a:b",
            ],
        ),
    );
    (texts, lists, others).prop_map(|((a, b, c), (d, e), (f, g, h, i, j))| {
        [a, b, c, d, e, f, g, h, i, j].into_iter().flatten().collect()
    })
}
