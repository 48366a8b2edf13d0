//! Generates conditions over a small set of keys and values.

use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::sample::select;
use proptest::strategy::BoxedStrategy;
use serde_json::{Map, Value};

use super::documents::some_of;

type Names = &'static [&'static str];

/// Operators, keys and values that belong together.
struct Family {
    operators: Names,
    keys: Names,
    values: Names,
}

const TEXTS: Family = Family {
    operators: &[
        "StringEquals",
        "StringNotEquals",
        "StringLike",
        "StringNotLike",
        "StringEqualsIgnoreCase",
        "StringNotEqualsIgnoreCase",
    ],
    keys: &[
        "aws:username",
        "AWS:UserName",
        "AWS:PrincipalTag/T",
        "kms:EncryptionContext:A",
    ],
    values: &[
        "a",
        "A",
        "ab",
        "b",
        "*",
        "a*",
        "?",
        "a?",
        "*b*",
        "alice",
        "",
        "é",
        "${aws:username}",
        "${aws:PrincipalTag/t}*",
        "${aws:principaltag/t, 'a'}",
        "${aws:TagKeys}",
        "a${*}",
        "${?}",
        "${$}{aws:username}",
    ],
};

/// Keys for set operators. They are sometimes used without one, as a policy author might by mistake.
const LISTS: Names = &["kms:EncryptionContextKeys", "aws:TagKeys", "aws:username"];

const NUMBERS: Family = Family {
    operators: &[
        "NumericEquals",
        "NumericNotEquals",
        "NumericLessThan",
        "NumericLessThanEquals",
        "NumericGreaterThan",
        "NumericGreaterThanEquals",
    ],
    keys: &["kms:ScheduleKeyDeletionPendingWindowInDays", "aws:username"],
    values: &[
        "7",
        "10",
        "10.0",
        "9.5",
        "9.50",
        "09.05",
        "-1",
        "-1.5",
        "0",
        "-0",
        "30",
        "10.000000000000000001",
    ],
};

const DATES: Family = Family {
    operators: &[
        "DateEquals",
        "DateNotEquals",
        "DateLessThan",
        "DateLessThanEquals",
        "DateGreaterThan",
        "DateGreaterThanEquals",
    ],
    keys: &["aws:CurrentTime"],
    values: MOMENTS,
};

/// Equal instants in different formats, and instants close to them.
pub(super) const MOMENTS: Names = &[
    "2026-01-01",
    "2026-01-01T00:00:00Z",
    "2026-01-01T00:00Z",
    "2025-12-31T22:59:59-01:00",
    "2025-12-31T23:59:59Z",
    "1767225600",
    "2026-06-01T12:00:00Z",
    "2024-02-29T23:59:59Z",
    "2024-03-01T05:29:59+05:30",
    "1709251199",
    "2024-03-01",
    "2024-02-28",
    "2000-02-29T00:00:00Z",
    "951782400",
    "1970-01-01",
    "0",
    "1969-12-31T23:59:59Z",
    "2100-02-28T23:59:59Z",
    "2100-03-01T00:00:00Z",
];

const TRUTHS: Family = Family {
    operators: &["Bool"],
    keys: &["kms:MultiRegion"],
    values: &["true", "false"],
};

const BYTES: Family = Family {
    operators: &["BinaryEquals"],
    keys: &["kms:EncryptionContext:A", "aws:username"],
    values: &["YQ==", "QQ==", "YWI=", "YWxpY2U=", "w4k=", "Kg=="],
};

const ADDRESSES: Family = Family {
    operators: &["IpAddress", "NotIpAddress"],
    keys: &["aws:SourceIp"],
    values: &[
        "10.0.0.0/24",
        "10.0.0.0/8",
        "10.0.0.1",
        "2001:DB8::/32",
        "0.0.0.0/0",
        "192.0.2.7/32",
    ],
};

const ARNS: Family = Family {
    operators: &["ArnLike", "ArnEquals", "ArnNotLike", "ArnNotEquals"],
    keys: &["aws:PrincipalArn", "aws:username"],
    values: &[
        "arn:aws:iam::111111111111:user/alice",
        "arn:aws:iam::*:user/*",
        "arn:*:iam::1*:*",
        "arn:aws:iam::111111111111:user/${aws:username}",
    ],
};

/// Generates a Condition with up to three tests, grouped by operator.
pub(super) fn condition() -> impl Strategy<Value = Value> {
    vec(test(), 1..4).prop_map(|tests| {
        let mut condition = Map::new();
        for (operator, key, values) in tests {
            let of_operator = condition.entry(operator).or_insert_with(|| Map::new().into());
            // The parser rejects keys that differ only in case as duplicates.
            let of_operator = of_operator.as_object_mut().unwrap();
            of_operator.retain(|other, _| !other.eq_ignore_ascii_case(key));
            of_operator.insert(key.to_owned(), values);
        }
        condition.into()
    })
}

fn test() -> impl Strategy<Value = (String, &'static str, Value)> {
    let with_set = (
        select(&["ForAllValues:", "ForAnyValue:"][..]),
        from(Family { keys: LISTS, ..TEXTS }),
    )
        .prop_map(|(set, (operator, key, values))| (format!("{set}{operator}"), key, values));
    let null = (select(LISTS), any::<bool>(), any::<bool>()).prop_map(|(key, null, quoted)| {
        let value = if quoted {
            null.to_string().into()
        } else {
            null.into()
        };
        ("Null".to_owned(), key, value)
    });
    prop_oneof![
        10 => from(TEXTS),
        6 => with_set,
        1 => from(Family { keys: LISTS, ..TEXTS }),
        2 => null,
        2 => from(NUMBERS),
        2 => from(DATES),
        2 => from(TRUTHS),
        1 => from(BYTES),
        2 => from(ADDRESSES),
        2 => from(ARNS),
    ]
}

fn from(family: Family) -> BoxedStrategy<(String, &'static str, Value)> {
    let operator = (select(family.operators), weighted(0.2, Just("IfExists")))
        .prop_map(|(name, if_exists)| format!("{name}{}", if_exists.unwrap_or_default()));
    (operator, select(family.keys), some_of(family.values)).boxed()
}
