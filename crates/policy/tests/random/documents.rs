//! Generates valid policies.

use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::sample::select;
use proptest::strategy::BoxedStrategy;
use serde_json::{Map, Value, json};

use super::conditions::condition;
use super::requests::KEY;

/// Generates a key policy. A statement may lack Resource, and then has no effect.
pub(super) fn key_policy() -> impl Strategy<Value = Value> {
    let this_key =
        || prop_oneof![12 => Just(json!("*")), 1 => Just(json!(KEY))].prop_map(|it| Some(("Resource", it)));
    let with_principal = |statement: BoxedStrategy<Value>| {
        (statement, principal()).prop_map(|(statement, principal)| with(statement, "Principal", principal))
    };
    let with_exceptions = (statement(Just("Deny"), this_key()), not_principal())
        .prop_map(|(statement, principal)| with(statement, "NotPrincipal", principal));
    let random = document(prop_oneof![
        12 => with_principal(statement(effect(), this_key()).boxed()),
        1 => with_principal(statement(effect(), Just(None)).boxed()),
        2 => with_exceptions,
    ]);
    // Half of the policies delegate to the owner's account, as most real key policies do.
    (any::<bool>(), random).prop_map(|(delegates, mut policy)| {
        if delegates {
            policy["Statement"].as_array_mut().unwrap().push(json!({
                "Effect": "Allow",
                "Principal": { "AWS": "arn:aws:iam::111111111111:root" },
                "Action": "kms:*",
                "Resource": "*",
            }));
        }
        policy
    })
}

pub(super) fn identity_policy() -> impl Strategy<Value = Value> {
    document(statement(effect(), resource()))
}

/// Generates a policy that sometimes allows everything, so that the other layers decide the result.
pub(super) fn generous_policy() -> impl Strategy<Value = Value> {
    prop_oneof![
        1 => Just(json!({ "Version": "2012-10-17", "Statement": { "Effect": "Allow", "Action": "*", "Resource": "*" } })),
        2 => identity_policy(),
    ]
}

fn document(statement: impl Strategy<Value = Value>) -> impl Strategy<Value = Value> {
    let version = prop_oneof![6 => Just(Some("2012-10-17")), 1 => Just(Some("2008-10-17")), 1 => Just(None)];
    (version, vec(statement, 1..4)).prop_map(|(version, statements)| {
        let mut document = Map::new();
        if let Some(version) = version {
            document.insert("Version".to_owned(), version.into());
        }
        document.insert("Statement".to_owned(), statements.into());
        document.into()
    })
}

fn effect() -> impl Strategy<Value = &'static str> {
    prop_oneof![4 => Just("Allow"), 1 => Just("Deny")]
}

fn statement(
    effect: impl Strategy<Value = &'static str>,
    resource: impl Strategy<Value = Option<(&'static str, Value)>>,
) -> impl Strategy<Value = Value> {
    (effect, action(), resource, weighted(0.5, condition())).prop_map(
        |(effect, (action, actions), resource, condition)| {
            let mut statement = json!({ "Effect": effect, action: actions });
            if let Some((name, resources)) = resource {
                statement = with(statement, name, resources);
            }
            match condition {
                Some(condition) => with(statement, "Condition", condition),
                None => statement,
            }
        },
    )
}

fn with(mut statement: Value, name: &str, value: Value) -> Value {
    statement[name] = value;
    statement
}

/// Generates a single value or a list.
pub(super) fn some_of(values: &'static [&'static str]) -> impl Strategy<Value = Value> {
    prop_oneof![3 => select(values).prop_map(Value::from), 1 => vec(select(values), 1..4).prop_map(Value::from)]
}

/// Patterns for Action and NotAction. `*` is omitted because a NotAction with it would match nothing.
const ACTIONS: [&str; 8] = [
    "kms:Encrypt",
    "kms:encrypt",
    "KMS:En*",
    "kms:?ncrypt",
    "kms:*crypt",
    "kms:D*",
    "kms:DisableKey",
    "iam:*",
];

const RESOURCES: [&str; 13] = [
    KEY,
    "arn:aws:kms:eu:111111111111:key/*",
    "arn:aws:kms:*:111111111111:key/a?",
    "arn:aws:kms:*:222222222222:key/*",
    "arn:aws:kms:eu:*",
    "arn:aws:kms:e?:1*1:key/a1",
    "arn:aws:kms:*u:key/a1",
    "arn:aws:kms:eu:*:key/${aws:TagKeys}*",
    "arn:aws:kms:*:key/b*",
    "arn:aws:kms",
    "arn:aws:iam::111111111111:user/*",
    "arn:aws:kms:eu:111111111111:key/${aws:username}1",
    "arn:aws:kms:eu:111111111111:key/${aws:PrincipalTag/t, 'b'}*",
];

fn action() -> impl Strategy<Value = (&'static str, Value)> {
    prop_oneof![
        3 => some_of(&["*", "kms:*"]).prop_map(|actions| ("Action", actions)),
        4 => some_of(&ACTIONS).prop_map(|actions| ("Action", actions)),
        1 => some_of(&ACTIONS).prop_map(|actions| ("NotAction", actions)),
    ]
}

fn resource() -> impl Strategy<Value = Option<(&'static str, Value)>> {
    prop_oneof![
        3 => Just(("Resource", json!("*"))),
        1 => select(&RESOURCES[..]).prop_map(|resource| ("Resource", json!([resource, "*"]))),
        5 => some_of(&RESOURCES).prop_map(|resources| ("Resource", resources)),
        1 => some_of(&RESOURCES).prop_map(|resources| ("NotResource", resources)),
    ]
    .prop_map(Some)
}

const PRINCIPALS: [&str; 12] = [
    "*",
    "111111111111",
    "arn:aws:iam::111111111111:root",
    "arn:aws:iam::111111111111:root",
    "arn:aws:iam::222222222222:root",
    "arn:aws:iam::111111111111:user/alice",
    "arn:aws:iam::111111111111:user/alice",
    "arn:aws:iam::222222222222:user/alice",
    "arn:aws:iam::222222222222:user/bob",
    "arn:aws:iam::111111111111:role/clerks",
    "arn:aws:sts::111111111111:assumed-role/clerks/monday",
    "arn:aws:iam::222222222222:role/clerks",
];

fn principal() -> impl Strategy<Value = Value> {
    prop_oneof![1 => Just(json!("*")), 12 => some_of(&PRINCIPALS).prop_map(|principal| json!({ "AWS": principal }))]
}

fn not_principal() -> impl Strategy<Value = Value> {
    vec(select(&PRINCIPALS[1..]), 1..5).prop_map(|principal| json!({ "AWS": principal }))
}
