//! The canonical query string of Signature Version 4.

use crate::iam::ESCAPED;
use percent_encoding::{percent_decode_str, percent_encode};

/// Re-encodes every name and value, and sorts the parameters by name and then by value.
pub(super) fn canonical(query: &str) -> String {
    sorted(query, |text| {
        let bytes: Vec<u8> = percent_decode_str(&text.replace('+', " ")).collect();
        percent_encode(&bytes, ESCAPED).collect()
    })
}

/// Sorts the parameters but keeps their encoding, as botocore does for a URL that already has a query.
pub(super) fn sorted_as_sent(query: &str) -> String {
    sorted(query, str::to_owned)
}

fn sorted(query: &str, encode: impl Fn(&str) -> String) -> String {
    let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (encode(name), encode(value))
    });
    // Sorting the joined pairs would be wrong, because `-`, `.` and digits sort before `=`.
    let mut pairs: Vec<_> = pairs.collect();
    pairs.sort_unstable();
    let pairs: Vec<_> = pairs
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    pairs.join("&")
}

#[cfg(test)]
mod tests {
    use super::canonical;

    #[test]
    fn parameters_are_encoded_and_sorted_by_name_then_value() {
        for (query, expected) in [
            ("", ""),
            ("select-type=2&select", "select=&select-type=2"),
            ("a.10=x&a.1=y", "a.1=y&a.10=x"),
            ("a=2&a=1&&B=3", "B=3&a=1&a=2"),
            ("prefix=a/b+c%2bd%7E=", "prefix=a%2Fb%20c%2Bd~%3D"),
        ] {
            assert_eq!(canonical(query), expected);
        }
    }
}
