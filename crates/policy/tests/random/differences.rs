//! The known differences from iam-simulate, each with a function that removes just that feature from a query.
//! `../iam-simulate/README.md` explains them under the same names. The functions never inspect a result.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::query::{CallerType, FactValue, Query};

type Facts = BTreeMap<String, FactValue>;
type Remove = fn(&mut Query);

pub(super) const DIFFERENCES: &[(&str, Remove)] = &[
    ("grants", |query| query.grant = None),
    ("RetireGrant", |query| {
        if query.action == "kms:RetireGrant" {
            query.action = "kms:RevokeGrant".to_owned();
        }
    }),
    ("managing keys of other accounts", |query| {
        if query.action == "kms:DisableKey" && query.account != query.owner {
            query.action = "kms:DescribeKey".to_owned();
        }
    }),
    ("account root", |query| {
        if query.caller_type == CallerType::Root {
            query.arn = query.arn.replace("root", "user/carol");
            query.caller_type = CallerType::User {
                id: "AIDA4".to_owned(),
            };
        }
    }),
    ("recreated users", |query| {
        if let Some(key) = &mut query.resource_policy {
            key.ids.clear();
        }
    }),
    ("no Resource", |query| {
        for statement in statements(query) {
            if statement
                .get("Resource")
                .or(statement.get("NotResource"))
                .is_none()
            {
                statement["Resource"] = json!("*");
            }
        }
    }),
    ("short ARNs", |query| {
        for element in ["Resource", "NotResource"] {
            without_resources(query, element, |arn| {
                arn.split(':')
                    .nth(4)
                    .is_some_and(|account| account.starts_with("key/"))
            });
        }
    }),
    ("NotPrincipal", partly_listed_callers),
    ("sessions that a key policy names", named_sessions),
    ("Version", |query| {
        for document in documents(query) {
            document["Version"] = json!("2012-10-17");
        }
    }),
    ("negated variables without a value", |query| {
        without_tests(query, |test| {
            test.operator.contains("Not") && test.expects(|text| lacks_value(text, test.facts))
        });
        let facts = query.facts.clone();
        without_resources(query, "NotResource", |text| lacks_value(text, &facts));
    }),
    ("escapes", |query| {
        without_tests(query, |test| {
            let has_escape = |text: &str| {
                ["${*}", "${?}", "${$}"]
                    .iter()
                    .any(|escape| text.contains(escape))
            };
            test.operator.contains("Equals") && test.expects(has_escape)
        });
    }),
    ("incomparable values", |query| {
        without_tests(query, |test| {
            test.denies
                && match test.actual {
                    Some(FactValue::Many(values)) => {
                        !values.is_empty() && test.operator.starts_with("String")
                    }
                    Some(FactValue::One(value)) => {
                        test.operator.starts_with("Numeric") && value.parse::<f64>().is_err()
                    }
                    None => false,
                }
        });
    }),
    ("negated tests of non-ARNs", |query| {
        without_tests(query, |test| {
            test.operator.starts_with("ArnNot") && test.has(|text| !text.starts_with("arn:"))
        });
    }),
    ("ForAnyValue with IfExists", |query| {
        without_tests(query, |test| {
            test.operator.starts_with("ForAnyValue")
                && test.operator.ends_with("IfExists")
                && !test.has(|_| true)
        });
    }),
    ("epoch times", |query| {
        without_tests(query, |test| {
            let is_epoch = |text: &str| !text.contains('-');
            test.operator.starts_with("Date") && (test.expects(is_epoch) || test.has(is_epoch))
        });
    }),
    ("long numbers", |query| {
        without_tests(query, |test| {
            test.operator.starts_with("Numeric") && test.expects(|text| text.len() > 16)
        });
    }),
    ("all addresses", |query| {
        without_tests(query, |test| test.expects(|text| text == "0.0.0.0/0"))
    }),
    ("mixed IP versions", |query| {
        without_tests(query, |test| {
            test.operator.starts_with("NotIp")
                && test.expects(|range| {
                    !range.contains('/') && test.has(|address| address.contains(':') != range.contains(':'))
                })
        });
    }),
    ("BinaryEquals", |query| {
        without_tests(query, |test| {
            test.operator.starts_with("Binary") && test.actual.is_some()
        });
    }),
];

/// Rewrites each NotPrincipal to list the caller either completely or not at all. A caller with a permissions
/// boundary is never listed.
fn partly_listed_callers(query: &mut Query) {
    let mut names = vec![
        query.arn.clone(),
        query.account.clone(),
        format!("arn:aws:iam::{}:root", query.account),
    ];
    if let CallerType::Session { role_arn, .. } = &query.caller_type {
        names.push(role_arn.clone());
    }
    let instead = match query.boundary {
        Some(_) => json!(["333333333333"]),
        None => json!(names),
    };
    for listed in statements(query).filter_map(|it| it.pointer_mut("/NotPrincipal/AWS")) {
        if each(listed).any(|listed| names.iter().any(|name| *listed == *name)) {
            *listed = instead.clone();
        }
    }
}

/// For a same-account session with session policies, makes each Allow for the session or `*` name the role
/// instead.
fn named_sessions(query: &mut Query) {
    let (CallerType::Session { role_arn, .. }, arn) = (query.caller_type.clone(), query.arn.clone()) else {
        return;
    };
    if query.session.is_empty() || query.account != query.owner {
        return;
    }
    let allows = statements(query).filter(|it| it["Effect"] == "Allow");
    for principal in allows.filter_map(|it| it.get_mut("Principal")) {
        if *principal == "*" || each(&mut principal["AWS"]).any(|name| *name == "*" || *name == arn) {
            *principal = json!({ "AWS": role_arn });
        }
    }
}

/// Whether `text` has a variable with neither a single value nor a default.
fn lacks_value(text: &str, facts: &Facts) -> bool {
    let mut names = text.split("${").skip(1).filter_map(|rest| rest.split('}').next());
    names.any(|name| {
        name.len() > 1
            && !name.contains(',')
            && !matches!(facts.get(&name.to_lowercase()), Some(FactValue::One(_)))
    })
}

/// One key under one operator of a condition.
struct Test<'a> {
    denies: bool,
    operator: &'a str,
    expected: Vec<&'a str>,
    actual: Option<&'a FactValue>,
    facts: &'a Facts,
}

impl Test<'_> {
    /// Whether any policy value satisfies the predicate.
    fn expects(&self, is_such: impl Fn(&str) -> bool) -> bool {
        self.expected.iter().copied().any(is_such)
    }

    /// Whether any request value satisfies the predicate.
    fn has(&self, is_such: impl Fn(&str) -> bool) -> bool {
        self.actual.is_some_and(|actual| match actual {
            FactValue::One(value) => is_such(value),
            FactValue::Many(values) => values.iter().any(|value| is_such(value)),
        })
    }
}

fn without_tests(query: &mut Query, should_remove: impl Fn(&Test<'_>) -> bool) {
    let facts = query.facts.clone();
    for statement in statements(query) {
        let denies = statement["Effect"] == "Deny";
        let Some(Value::Object(condition)) = statement.get_mut("Condition") else {
            continue;
        };
        condition.retain(|operator, tests| {
            let tests = tests.as_object_mut().unwrap();
            tests.retain(|key, expected| {
                !should_remove(&Test {
                    denies,
                    operator,
                    expected: each(expected).filter_map(|value| value.as_str()).collect(),
                    actual: facts.get(&key.to_lowercase()),
                    facts: &facts,
                })
            });
            !tests.is_empty()
        });
    }
}

fn without_resources(query: &mut Query, element: &str, should_remove: impl Fn(&str) -> bool) {
    for resource in statements(query)
        .filter_map(|it| it.get_mut(element))
        .flat_map(each)
    {
        if should_remove(resource.as_str().unwrap()) {
            *resource = json!("arn:aws:kms:eu:111111111111:key/none");
        }
    }
}

fn documents(query: &mut Query) -> impl Iterator<Item = &mut Value> {
    let key = query.resource_policy.iter_mut().map(|it| &mut it.policy);
    key.chain(&mut query.identity)
        .chain(&mut query.boundary)
        .chain(&mut query.session)
}

fn statements(query: &mut Query) -> impl Iterator<Item = &mut Value> {
    documents(query).flat_map(|document| each(&mut document["Statement"]))
}

/// Iterates over a list or a single value.
fn each(value: &mut Value) -> std::slice::IterMut<'_, Value> {
    match value {
        Value::Array(values) => values.iter_mut(),
        one => std::slice::from_mut(one).iter_mut(),
    }
}
