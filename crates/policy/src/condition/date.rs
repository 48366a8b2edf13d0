//! Values of Date operators: the ISO 8601 forms of <https://www.w3.org/TR/NOTE-datetime>, or Unix time.

use jiff::civil;

/// Nanoseconds since 1970-01-01T00:00:00Z.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Date(i128);

const NANOSECONDS: i128 = 1_000_000_000;

/// The most digits in the fraction of a second.
const FRACTION_DIGITS_MAX: usize = 9;

/// The most digits in a Unix time.
const EPOCH_DIGITS_MAX: usize = 12;

impl Date {
    /// Parses `2026`, `2026-12`, `2026-12-24`, `2026-12-24T18:00Z`, `2026-12-24T18:00:00.5+01:00` or
    /// `1798135200`. Omitted fields default to their lowest value. A time requires `Z` or a UTC offset. A
    /// four-digit number is a year.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let is_epoch = matches!(text.len(), 1..=3 | 5..=EPOCH_DIGITS_MAX)
            && text.bytes().all(|byte| byte.is_ascii_digit());
        if is_epoch {
            return text.parse::<i64>().ok().map(|seconds| Self::at(seconds, 0));
        }

        let (date, time) = match text.split_once('T') {
            Some((date, time)) => (date, Some(time)),
            None => (text, None),
        };
        let mut parts = date.split('-');
        let year = digits(parts.next()?, 4)?;
        let month = parts.next().map_or(Some(1), |month| digits(month, 2))?;
        let day = parts.next().map_or(Some(1), |day| digits(day, 2))?;
        if parts.next().is_some() {
            return None;
        }

        let midnight = start_of_day(year, month, day)?;
        match time {
            None => Some(Self::at(midnight, 0)),
            // A time requires a complete date.
            Some(_) if date.len() < "2026-12-24".len() => None,
            Some(time) => {
                let (seconds, nanoseconds) = time_of_day(time)?;
                Some(Self::at(midnight + seconds, nanoseconds))
            }
        }
    }

    fn at(seconds: i64, nanoseconds: i64) -> Self {
        Self(i128::from(seconds) * NANOSECONDS + i128::from(nanoseconds))
    }
}

/// Parses a time such as `18:00:00.5+01:00` into seconds since midnight UTC and nanoseconds.
fn time_of_day(text: &str) -> Option<(i64, i64)> {
    let zone = text.find(['Z', '+', '-'])?;
    let (clock, zone) = text.split_at(zone);
    let offset = match zone.split_at_checked(1)? {
        ("Z", "") => 0,
        ("+", offset) => hours_and_minutes(offset)?,
        ("-", offset) => -hours_and_minutes(offset)?,
        _ => return None,
    };
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let (minutes, second) = match clock.len() {
        5 if fraction == "0" => (clock, 0),
        8 => (clock.get(..5)?, digits(clock.get(5..)?.strip_prefix(':')?, 2)?),
        _ => return None,
    };
    let is_fraction = (1..=FRACTION_DIGITS_MAX).contains(&fraction.len());
    if second > 59 || !is_fraction {
        return None;
    }
    let nanoseconds = digits(&format!("{fraction:0<FRACTION_DIGITS_MAX$}"), FRACTION_DIGITS_MAX)?;
    Some((hours_and_minutes(minutes)? + second - offset, nanoseconds))
}

/// Converts `HH:MM` to seconds.
fn hours_and_minutes(text: &str) -> Option<i64> {
    let (hours, minutes) = text.split_once(':')?;
    let hours = digits(hours, 2)?;
    let minutes = digits(minutes, 2)?;
    (hours < 24 && minutes < 60).then_some(hours * 3600 + minutes * 60)
}

/// Parses a number of exactly `count` digits.
fn digits(text: &str, count: usize) -> Option<i64> {
    let all = text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit());
    if all { text.parse().ok() } else { None }
}

/// Returns the Unix time at which a day starts in UTC, or `None` if the calendar has no such day.
fn start_of_day(year: i64, month: i64, day: i64) -> Option<i64> {
    const UNIX_EPOCH: civil::Date = civil::Date::constant(1970, 1, 1);

    let date = civil::Date::new(
        year.try_into().ok()?,
        month.try_into().ok()?,
        day.try_into().ok()?,
    )
    .ok()?;
    Some(date.duration_since(UNIX_EPOCH).as_secs())
}

#[cfg(test)]
mod tests {
    use super::Date;

    #[test]
    fn all_date_formats_parse_to_the_expected_instant() {
        for (text, seconds) in [
            ("1970", 0),
            ("1970-01", 0),
            ("1970-01-01", 0),
            ("1970-01-01T00:00Z", 0),
            ("1969-12-31T23:59:59Z", -1),
            ("2000-02-29T12:00:00Z", 951_825_600),
            ("2024-06-01T14:00:00+02:00", 1_717_243_200),
            ("2024-06-01T07:30:00-04:30", 1_717_243_200),
            ("2024-06-01T12:00:00.000Z", 1_717_243_200),
            ("1717243200", 1_717_243_200),
            ("0", 0),
            ("0000-03-01", -62_162_035_200),
            ("9999-12-31T23:59:59Z", 253_402_300_799),
        ] {
            assert_eq!(Date::parse(text), Some(Date::at(seconds, 0)), "{text}");
        }
        assert_eq!(
            Date::parse("1970-01-01T00:00:00.25Z"),
            Some(Date::at(0, 250_000_000))
        );
    }

    #[test]
    fn each_month_ends_one_day_before_the_next_begins() {
        let mut days = 0;
        for year in 1970..=2100 {
            let february = if year % 4 == 0 && year != 2100 { 29 } else { 28 };
            for (month, length) in (1..).zip([31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]) {
                let day = |day| Date::parse(&format!("{year}-{month:02}-{day}"));
                days += length;
                assert_eq!(
                    day(length),
                    Some(Date::at((days - 1) * 86_400, 0)),
                    "{year}-{month}"
                );
                assert_eq!(day(length + 1), None, "{year}-{month}");
            }
        }
    }

    #[test]
    fn fraction_of_a_second_lies_between_whole_seconds() {
        let at = |second| Date::parse(&format!("2024-06-01T12:00:{second}Z")).unwrap();
        assert!(at("00") < at("00.5") && at("00.5") < at("01"));
    }

    #[test]
    fn invalid_dates_are_rejected() {
        for text in [
            "",
            "1970-1-1",
            "2023-02-29",
            "1900-02-29",
            "2024-13-01",
            "2024-06-31",
            "2024-06-00",
            "2024-06-01T12:00:00",
            "2024-06-01T24:00:00Z",
            "2024-06-01T12:60:00Z",
            "2024-06-01T12:00:60Z",
            "2024-06-01T12:00:00z",
            "2024-06-01T12:00.5Z",
            "2024-06-01T12:00:00.Z",
            "2024-06-01T12:00:00.1234567890Z",
            "2024-06-01T12:00:00+0200",
            "2024-06T12:00:00Z",
            "2024-06-01 12:00:00Z",
            "2024-06-01-01",
            "+2024-06-01",
            "2024-06-0١",
            "2024-06-*",
            "1234567890123",
        ] {
            assert_eq!(Date::parse(text), None, "{text}");
        }
    }
}
