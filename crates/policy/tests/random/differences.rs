//! Where iam-simulate answers otherwise, each with a way to take just that out of a question. `../iam-simulate/README.md` explains
//! them under the same names. None of them looks at an answer.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::question::{Question, Said, Who};

type Facts = BTreeMap<String, Said>;
type TakeOut = fn(&mut Question);

pub(super) const DIFFERENCES: &[(&str, TakeOut)] = &[
    ("grants", |question| question.grant = None),
    ("RetireGrant", |question| {
        if question.action == "kms:RetireGrant" {
            question.action = "kms:RevokeGrant".to_owned();
        }
    }),
    ("managing keys of other accounts", |question| {
        if question.action == "kms:DisableKey" && question.account != question.owner {
            question.action = "kms:DescribeKey".to_owned();
        }
    }),
    ("the account itself", |question| {
        if question.who == Who::Root {
            question.arn = question.arn.replace("root", "user/carol");
            question.who = Who::User {
                id: "AIDA4".to_owned(),
            };
        }
    }),
    ("users made again", |question| {
        if let Some(key) = &mut question.guarded {
            key.ids.clear();
        }
    }),
    ("no Resource", |question| {
        for statement in statements(question) {
            if statement
                .get("Resource")
                .or(statement.get("NotResource"))
                .is_none()
            {
                statement["Resource"] = json!("*");
            }
        }
    }),
    ("short ARNs", |question| {
        for element in ["Resource", "NotResource"] {
            without_resources(question, element, |arn| {
                arn.split(':')
                    .nth(4)
                    .is_some_and(|account| account.starts_with("key/"))
            });
        }
    }),
    ("NotPrincipal", partly_listed_callers),
    ("sessions that a key policy names", named_sessions),
    ("Version", |question| {
        for document in documents(question) {
            document["Version"] = json!("2012-10-17");
        }
    }),
    ("negated variables without a value", |question| {
        without_tests(question, |test| {
            test.operator.contains("Not") && test.wants(|text| lacks_value(text, test.facts))
        });
        let facts = question.facts.clone();
        without_resources(question, "NotResource", |text| lacks_value(text, &facts));
    }),
    ("escapes", |question| {
        without_tests(question, |test| {
            let has_escape = |text: &str| {
                ["${*}", "${?}", "${$}"]
                    .iter()
                    .any(|escape| text.contains(escape))
            };
            test.operator.contains("Equals") && test.wants(has_escape)
        });
    }),
    ("what cannot be compared", |question| {
        without_tests(question, |test| {
            test.denies
                && match test.said {
                    Some(Said::Many(values)) => !values.is_empty() && test.operator.starts_with("String"),
                    Some(Said::One(value)) => {
                        test.operator.starts_with("Numeric") && value.parse::<f64>().is_err()
                    }
                    None => false,
                }
        });
    }),
    ("negated tests of what is no ARN", |question| {
        without_tests(question, |test| {
            test.operator.starts_with("ArnNot") && test.has(|text| !text.starts_with("arn:"))
        });
    }),
    ("ForAnyValue with IfExists", |question| {
        without_tests(question, |test| {
            test.operator.starts_with("ForAnyValue")
                && test.operator.ends_with("IfExists")
                && !test.has(|_| true)
        });
    }),
    ("epoch times", |question| {
        without_tests(question, |test| {
            let is_epoch = |text: &str| !text.contains('-');
            test.operator.starts_with("Date") && (test.wants(is_epoch) || test.has(is_epoch))
        });
    }),
    ("long numbers", |question| {
        without_tests(question, |test| {
            test.operator.starts_with("Numeric") && test.wants(|text| text.len() > 16)
        });
    }),
    ("all addresses", |question| {
        without_tests(question, |test| test.wants(|text| text == "0.0.0.0/0"))
    }),
    ("addresses of two kinds", |question| {
        without_tests(question, |test| {
            test.operator.starts_with("NotIp")
                && test.wants(|range| {
                    !range.contains('/') && test.has(|address| address.contains(':') != range.contains(':'))
                })
        });
    }),
    ("BinaryEquals", |question| {
        without_tests(question, |test| {
            test.operator.starts_with("Binary") && test.said.is_some()
        });
    }),
];

/// What stays of NotPrincipal lists the caller wholly or not at all, and never one with a boundary.
fn partly_listed_callers(question: &mut Question) {
    let mut names = vec![
        question.arn.clone(),
        question.account.clone(),
        format!("arn:aws:iam::{}:root", question.account),
    ];
    if let Who::Session { role_arn, .. } = &question.who {
        names.push(role_arn.clone());
    }
    let instead = match question.boundary {
        Some(_) => json!(["333333333333"]),
        None => json!(names),
    };
    for listed in statements(question).filter_map(|it| it.pointer_mut("/NotPrincipal/AWS")) {
        if each(listed).any(|listed| names.iter().any(|name| *listed == *name)) {
            *listed = instead.clone();
        }
    }
}

/// Where a session has policies, its own account's key allows its role in the place of the session or of everybody.
fn named_sessions(question: &mut Question) {
    let (Who::Session { role_arn, .. }, arn) = (question.who.clone(), question.arn.clone()) else {
        return;
    };
    if question.session.is_empty() || question.account != question.owner {
        return;
    }
    let allows = statements(question).filter(|it| it["Effect"] == "Allow");
    for principal in allows.filter_map(|it| it.get_mut("Principal")) {
        if *principal == "*" || each(&mut principal["AWS"]).any(|name| *name == "*" || *name == arn) {
            *principal = json!({ "AWS": role_arn });
        }
    }
}

/// Whether a text has a variable with neither one value nor a default.
fn lacks_value(text: &str, facts: &Facts) -> bool {
    let mut names = text.split("${").skip(1).filter_map(|rest| rest.split('}').next());
    names.any(|name| {
        name.len() > 1
            && !name.contains(',')
            && !matches!(facts.get(&name.to_lowercase()), Some(Said::One(_)))
    })
}

/// One key under one operator of a condition.
struct Test<'a> {
    denies: bool,
    operator: &'a str,
    wanted: Vec<&'a str>,
    said: Option<&'a Said>,
    facts: &'a Facts,
}

impl Test<'_> {
    /// Whether the policy has such a value.
    fn wants(&self, is_such: impl Fn(&str) -> bool) -> bool {
        self.wanted.iter().copied().any(is_such)
    }

    /// Whether the request has such a value.
    fn has(&self, is_such: impl Fn(&str) -> bool) -> bool {
        self.said.is_some_and(|said| match said {
            Said::One(value) => is_such(value),
            Said::Many(values) => values.iter().any(|value| is_such(value)),
        })
    }
}

fn without_tests(question: &mut Question, goes: impl Fn(&Test<'_>) -> bool) {
    let facts = question.facts.clone();
    for statement in statements(question) {
        let denies = statement["Effect"] == "Deny";
        let Some(Value::Object(condition)) = statement.get_mut("Condition") else {
            continue;
        };
        condition.retain(|operator, tests| {
            let tests = tests.as_object_mut().unwrap();
            tests.retain(|key, wanted| {
                !goes(&Test {
                    denies,
                    operator,
                    wanted: each(wanted).filter_map(|value| value.as_str()).collect(),
                    said: facts.get(&key.to_lowercase()),
                    facts: &facts,
                })
            });
            !tests.is_empty()
        });
    }
}

fn without_resources(question: &mut Question, element: &str, goes: impl Fn(&str) -> bool) {
    for resource in statements(question)
        .filter_map(|it| it.get_mut(element))
        .flat_map(each)
    {
        if goes(resource.as_str().unwrap()) {
            *resource = json!("arn:aws:kms:eu:111111111111:key/none");
        }
    }
}

fn documents(question: &mut Question) -> impl Iterator<Item = &mut Value> {
    let key = question.guarded.iter_mut().map(|it| &mut it.policy);
    key.chain(&mut question.identity)
        .chain(&mut question.boundary)
        .chain(&mut question.session)
}

fn statements(question: &mut Question) -> impl Iterator<Item = &mut Value> {
    documents(question).flat_map(|document| each(&mut document["Statement"]))
}

/// One value, or those of a list.
fn each(value: &mut Value) -> std::slice::IterMut<'_, Value> {
    match value {
        Value::Array(values) => values.iter_mut(),
        one => std::slice::from_mut(one).iter_mut(),
    }
}
