//! Reads the metadata of a gRPC request.

use http::header::USER_AGENT;
use http::{HeaderMap, HeaderName};
use std::time::Duration;

pub(super) static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// Returns the caller's user agent, if it sent one in ASCII.
pub fn user_agent(headers: &HeaderMap) -> Option<&str> {
    headers.get(USER_AGENT)?.to_str().ok()
}

/// Returns the caller's `grpc-timeout`, if it sent a valid one.
pub fn timeout_of(headers: &HeaderMap) -> Option<Duration> {
    timeout(headers.get(&TIMEOUT)?.to_str().ok()?)
}

/// Parses a `TimeoutValue` of gRPC over HTTP/2: at most 8 digits and a unit.
pub fn timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    // `parse` alone would accept a leading sign.
    let well_formed = digits.len() <= 8 && digits.bytes().all(|digit| digit.is_ascii_digit());
    if !well_formed {
        return None;
    }

    let number: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3_600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeout_header_is_parsed_strictly() {
        assert_eq!(timeout("250m"), Some(Duration::from_millis(250)));
        assert_eq!(timeout("5S"), Some(Duration::from_secs(5)));
        assert_eq!(
            timeout("99999999H"),
            Some(Duration::from_secs(99_999_999 * 3_600))
        );
        for hostile in ["", "S", "5", "-5S", "+5S", "5s", "999999999S", "ü"] {
            assert_eq!(timeout(hostile), None, "{hostile}");
        }
    }
}
