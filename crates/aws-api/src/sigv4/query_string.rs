//! The canonical query string of Signature Version 4.

use crate::refusal::Refusal;
use kms_iam::ESCAPED;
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

/// Reorders a canonical query string as a signer does that sorts whole `name=value` pairs. Returns `None` if
/// the order is the same, which it is unless one name is a prefix of another.
pub(super) fn sorted_as_pairs(canonical: &str) -> Option<String> {
    let mut pairs: Vec<&str> = canonical.split('&').collect();
    if pairs.is_sorted() {
        return None;
    }
    pairs.sort_unstable();
    Some(pairs.join("&"))
}

/// Checks that two hexadecimal digits follow every `%`.
pub(super) fn check_escapes(query: &str) -> Result<(), Refusal> {
    for text in parameters(query).flat_map(|(name, value)| [name, value]) {
        for (index, _) in text.match_indices('%') {
            let Some(&[high, low]) = text.as_bytes().get(index + 1..index + 3) else {
                return Err(Refusal::Incomplete(
                    "Incomplete trailing escape % sequence".to_owned(),
                ));
            };
            if !high.is_ascii_hexdigit() || !low.is_ascii_hexdigit() {
                return Err(Refusal::Incomplete(format!(
                    "Illegal hex character in escape % pattern: %{}{}",
                    char::from(high),
                    char::from(low)
                )));
            }
        }
    }
    Ok(())
}

/// Returns the name and value of each parameter, still encoded.
fn parameters(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query
        .split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

fn sorted(query: &str, encode: impl Fn(&str) -> String) -> String {
    let mut pairs: Vec<_> = parameters(query)
        .map(|(name, value)| (encode(name), encode(value)))
        .collect();
    // Sorting the joined pairs would be wrong, because `-`, `.` and digits sort before `=`.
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
