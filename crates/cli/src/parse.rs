//! Parsers for argument values. Clap prints their errors together with the argument's name.

use std::collections::BTreeMap;
use std::time::Duration;

use kms_proto::admin::v1::NodeAddress;
use kms_proto::kms::v1::Tag;
use prost_types::Timestamp;

/// The maximum length of a request ID that the service accepts, in characters.
const INVOCATION_ID_CHARACTERS_MAX: usize = 128;

/// Parses `KEY=VALUE`. The key ends at the first `=`.
pub(crate) fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

/// Parses `KEY=VALUE` as a tag.
pub(crate) fn tag(text: &str) -> Result<Tag, String> {
    pair(text).map(|(tag_key, tag_value)| Tag { tag_key, tag_value })
}

/// Builds an encryption context. A repeated key is an error, because one of its values would be ignored.
pub(crate) fn encryption_context(
    pairs: &[(String, String)],
) -> Result<BTreeMap<String, String>, crate::failure::Failure> {
    let mut context = BTreeMap::new();
    for (key, value) in pairs {
        if context.insert(key.clone(), value.clone()).is_some() {
            return Err(crate::failure::Failure::Usage(format!(
                "the key {key} appears twice in the encryption context"
            )));
        }
    }
    Ok(context)
}

/// Parses a number with the unit `ms`, `s` (the default) or `m`. The range is 1 ms to 1 hour.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let unit_at = text
        .find(|letter: char| !letter.is_ascii_digit())
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_at);
    let factor_ms = match unit {
        "ms" => 1,
        "s" | "" => 1_000,
        "m" => 60_000,
        _ => return Err("expected a number with ms, s or m, such as 500ms or 5s".to_owned()),
    };
    let number: u64 = number
        .parse()
        .map_err(|_| "expected a number, such as 5s".to_owned())?;
    match number.checked_mul(factor_ms) {
        Some(milliseconds @ 1..=3_600_000) => Ok(Duration::from_millis(milliseconds)),
        _ => Err("expected more than 0 and at most 60m".to_owned()),
    }
}

/// Parses an RFC 3339 time. The UTC offset is required, so that the result does not depend on the machine's
/// time zone.
pub(crate) fn time(text: &str) -> Result<Timestamp, String> {
    let time: jiff::Timestamp = text
        .parse()
        .map_err(|_| "expected a time with a UTC offset, such as 2027-01-31T00:00:00Z".to_owned())?;
    Ok(Timestamp {
        seconds: time.as_second(),
        nanos: time.subsec_nanosecond(),
    })
}

/// Parses an RFC 3339 time, or an age relative to now: a number with the unit `m`, `h` or `d`.
pub(crate) fn time_or_age(text: &str) -> Result<Timestamp, String> {
    let ago = long_duration(text)
        .ok()
        .and_then(|ago| i64::try_from(ago.as_secs()).ok());
    match ago {
        Some(ago) => Ok(Timestamp {
            seconds: jiff::Timestamp::now().as_second().saturating_sub(ago),
            nanos: 0,
        }),
        None => time(text).map_err(|_| {
            "expected an age, such as 30m, 12h or 7d, or a time, such as 2027-01-31T00:00:00Z".to_owned()
        }),
    }
}

/// Parses a whole number of minutes, hours or days.
pub(crate) fn long_duration(text: &str) -> Result<Duration, String> {
    let units = [('m', 60), ('h', 3_600), ('d', 86_400)];
    let seconds = units
        .into_iter()
        .find_map(|(unit, seconds)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(seconds));
    seconds
        .map(Duration::from_secs)
        .ok_or_else(|| "expected a number with m, h or d, such as 30m or 2h".to_owned())
}

/// Validates `https://host:port`. Other schemes are rejected, because they would connect without TLS.
pub(crate) fn endpoint(text: &str) -> Result<String, String> {
    match text.strip_prefix("https://") {
        Some(rest) => address(rest).map(|_| text.to_owned()),
        None => Err("expected https://host:port".to_owned()),
    }
}

/// Validates an endpoint for AWS clients: `https://host:port` or `http://host:port`.
pub(crate) fn http_endpoint(text: &str) -> Result<String, String> {
    let rest = text
        .strip_prefix("https://")
        .or_else(|| text.strip_prefix("http://"));
    match rest {
        Some(rest) => address(rest).map(|_| text.to_owned()),
        None => Err("expected https://host:port or http://host:port".to_owned()),
    }
}

/// Validates a request ID: 1 to 128 visible ASCII characters.
pub(crate) fn invocation_id(text: &str) -> Result<String, String> {
    if text.is_empty()
        || text.len() > INVOCATION_ID_CHARACTERS_MAX
        || !text.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return Err(format!(
            "expected 1 to {INVOCATION_ID_CHARACTERS_MAX} visible ASCII characters"
        ));
    }
    Ok(text.to_owned())
}

/// Parses a Raft member: `ID=HOST:PORT`, or `ID=HOST:PORT,STORE_ID` to require a specific disk.
pub(crate) fn member(text: &str) -> Result<NodeAddress, String> {
    let expected = "expected ID=HOST:PORT or ID=HOST:PORT,STORE_ID".to_owned();
    let (node_id, rest) = pair(text).map_err(|_| expected.clone())?;
    let (raft_address, store_id) = match rest.split_once(',') {
        Some((address, store_id)) => (address, Some(store_id.to_owned())),
        None => (rest.as_str(), None),
    };
    let node_id = node_id
        .parse()
        .ok()
        .filter(|id| *id > 0)
        .ok_or_else(|| expected.clone())?;
    let raft_address = address(raft_address)?;
    if store_id.as_ref().is_some_and(String::is_empty) {
        return Err(expected);
    }
    Ok(NodeAddress {
        node_id,
        raft_address,
        store_id,
    })
}

/// Validates `HOST:PORT`.
pub(crate) fn address(text: &str) -> Result<String, String> {
    match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0) => {
            Ok(text.to_owned())
        }
        _ => Err(format!("{text} is not HOST:PORT")),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{address, duration, encryption_context, invocation_id, member, pair, time, time_or_age};

    #[test]
    fn a_pair_is_split_at_its_first_equals_sign() {
        assert_eq!(pair("a=b=c").unwrap(), ("a".to_owned(), "b=c".to_owned()));
        assert_eq!(pair("a=").unwrap(), ("a".to_owned(), String::new()));
        assert!(pair("a").is_err() && pair("=b").is_err());
    }

    #[test]
    fn an_encryption_context_refuses_a_repeated_key() {
        let pairs = [pair("b=2").unwrap(), pair("a=1").unwrap()];
        assert_eq!(encryption_context(&pairs).unwrap().len(), 2);
        let twice = [pair("a=1").unwrap(), pair("a=2").unwrap()];
        assert!(encryption_context(&twice).is_err());
    }

    #[test]
    fn durations_have_units_and_bounds() {
        assert_eq!(duration("500ms").unwrap(), Duration::from_millis(500));
        assert_eq!(duration("5s").unwrap(), Duration::from_secs(5));
        assert_eq!(duration("5").unwrap(), Duration::from_secs(5));
        assert_eq!(duration("2m").unwrap(), Duration::from_secs(120));
        for wrong in ["", "s", "0", "-1s", "1h", "61m", "99999999999999999999s", "1.5s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn time_requires_a_utc_offset() {
        let parsed = time("2027-01-31T01:00:00.5+01:00").unwrap();
        assert_eq!((parsed.seconds, parsed.nanos), (1_801_353_600, 500_000_000));
        assert_eq!(time("2027-01-31T00:00:00Z").unwrap().seconds, 1_801_353_600);
        for wrong in [
            "",
            "2027-01-31",
            "2027-01-31T00:00:00",
            "1801353600",
            "2027-02-30T00:00:00Z",
        ] {
            assert!(time(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn time_or_age_accepts_both_forms() {
        let now = jiff::Timestamp::now().as_second();
        assert!((now - 7 * 86_400 - time_or_age("7d").unwrap().seconds).abs() < 10);
        assert_eq!(
            time_or_age("2027-01-31T00:00:00Z").unwrap().seconds,
            1_801_353_600
        );
        for wrong in ["", "d", "7", "-7d", "7w", "ü", "99999999999999999d"] {
            assert!(time_or_age(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn member_has_id_address_and_optional_store_id() {
        let node = member("3=localhost:7103").unwrap();
        assert_eq!(
            (node.node_id, node.raft_address.as_str(), node.store_id),
            (3, "localhost:7103", None)
        );
        assert_eq!(member("3=[::1]:7103,ab").unwrap().store_id.as_deref(), Some("ab"));
        for wrong in [
            "localhost:7103",
            "0=localhost:7103",
            "x=localhost:1",
            "1=localhost",
            "1=h:0",
            "1=h:1,",
        ] {
            assert!(member(wrong).is_err(), "{wrong}");
        }
        assert!(address(":1").is_err());
    }

    #[test]
    fn a_request_id_is_short_visible_ascii() {
        assert!(invocation_id("0b5c7a1e-x").is_ok());
        for wrong in ["", "a b", "é", &"x".repeat(129)] {
            assert!(invocation_id(wrong).is_err(), "{wrong}");
        }
    }
}
