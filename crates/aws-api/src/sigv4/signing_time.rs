//! Parses the time of a signature, and compares it with the node's clock.

use super::Presigned;
use crate::refusal::Refusal;
use jiff::civil::{Date, DateTime};
use jiff::fmt::rfc2822::DateTimeParser;
use jiff::tz::Offset;
use kms_domain::vocabulary::Timestamp;

/// The largest allowed difference between the caller's clock and the node's.
pub(super) const SKEW_MAX_MS: u64 = 5 * 60 * 1_000;

/// Parses a time in ISO 8601 basic format, in exactly the form `20261127T081530Z`.
pub(super) fn parse(text: &str) -> Option<jiff::Timestamp> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let [century, year, month, day] = pairs::<4>(date)?;
    let [hour, minute, second] = pairs::<3>(time)?;
    let year = i16::from(century) * 100 + i16::from(year);
    let civil = DateTime::new(year, month, day, hour, minute, second, 0).ok()?;
    // The last hours of the year 9999 are well-formed, but beyond the range of a timestamp.
    Some(Offset::UTC.to_timestamp(civil).unwrap_or(jiff::Timestamp::MAX))
}

/// Converts a time such as `Fri, 27 Nov 2026 08:15:30 GMT` to the basic format.
pub(super) fn from_http_date(text: &str) -> Option<String> {
    let time = DateTimeParser::new().parse_timestamp(text).ok()?;
    Some(basic_format(time.as_millisecond()))
}

/// Parses exactly `N` two-digit decimal numbers.
fn pairs<const N: usize>(text: &str) -> Option<[i8; N]> {
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    let pairs: &[[u8; 2]; N] = pairs.try_into().ok()?;
    let digits = rest.is_empty() && pairs.as_flattened().iter().all(u8::is_ascii_digit);
    digits.then(|| pairs.map(|[tens, ones]| ((tens - b'0') * 10 + (ones - b'0')).cast_signed()))
}

/// Returns the date in the credential scope of a signature that was made at `signed_at`.
pub(super) fn scope_date(signed_at: jiff::Timestamp) -> Date {
    Offset::UTC.to_datetime(signed_at).date()
}

/// Checks that a signature is neither expired nor dated too far ahead.
pub(super) fn check_clock_skew(
    signed_at: jiff::Timestamp,
    presigned: Option<&Presigned>,
    now: Timestamp,
) -> Result<(), Refusal> {
    let signed_at_ms = signed_at.as_millisecond();
    let now_ms = i64::try_from(now.0).unwrap_or(i64::MAX);
    let lifetime_ms = presigned.map_or(SKEW_MAX_MS, |presigned| presigned.lifetime_ms);
    let earliest_ms = now_ms.saturating_sub_unsigned(lifetime_ms);
    let latest_ms = now_ms.saturating_add_unsigned(SKEW_MAX_MS);
    if signed_at_ms < earliest_ms {
        let lifetime = match lifetime_ms % 60_000 {
            0 => format!("{} min.", lifetime_ms / 60_000),
            _ => format!("{} sec.", lifetime_ms / 1_000),
        };
        return Err(Refusal::Mismatch(format!(
            "Signature expired: {} is now earlier than {} ({} - {lifetime})",
            basic_format(signed_at_ms),
            basic_format(earliest_ms),
            basic_format(now_ms)
        )));
    }
    if signed_at_ms > latest_ms {
        return Err(Refusal::Mismatch(format!(
            "Signature not yet current: {} is still later than {} ({} + 5 min.)",
            basic_format(signed_at_ms),
            basic_format(latest_ms),
            basic_format(now_ms)
        )));
    }
    Ok(())
}

fn basic_format(unix_ms: i64) -> String {
    let time = jiff::Timestamp::from_millisecond(unix_ms).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y%m%dT%H%M%SZ").to_string()
}
