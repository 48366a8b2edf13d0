//! Values of Numeric operators, which are compared exactly rather than as floating point.

/// The most digits on each side of the decimal point.
const DIGITS_MAX: usize = 18;

/// A fixed-point number, in units of 10^-18.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Number(i128);

impl Number {
    /// Parses a number such as `-12.50`, with no exponent and at most 18 digits on each side of the point.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (sign, digits) = match text.strip_prefix('-') {
            Some(digits) => (-1, digits),
            None => (1, text),
        };
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
        let is_number = |digits: &str| {
            (1..=DIGITS_MAX).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
        };
        if !is_number(whole) || !is_number(fraction) {
            return None;
        }
        let units: i128 = format!("{whole}{fraction:0<DIGITS_MAX$}").parse().ok()?;
        Some(Self(sign * units))
    }
}

#[cfg(test)]
mod tests {
    use super::Number;

    #[test]
    fn numbers_are_compared_as_numbers_and_exactly() {
        let number = |text| Number::parse(text).unwrap();
        assert!(number("9") < number("10"));
        assert!(number("-10") < number("-9.5"));
        assert_eq!(number("10"), number("10.00"));
        assert_eq!(number("-0"), number("0"));
        assert!(number("999999999999999998") < number("999999999999999999"));
        assert!(number("0.1") < number("0.100000000000000001"));
    }

    #[test]
    fn invalid_numbers_are_rejected() {
        for text in [
            "",
            "-",
            ".",
            "1.",
            ".5",
            "+1",
            "1e3",
            "0x10",
            " 1",
            "1 ",
            "١",
            "--1",
            "1.2.3",
            "1000000000000000000",
        ] {
            assert_eq!(Number::parse(text), None, "{text}");
        }
    }
}
