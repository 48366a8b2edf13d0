//! Counts with correctly pluralized English nouns.

use std::fmt::Display;

/// Formats `number` and `noun`, adding an "s" unless the number is 1: "1 key", "0 keys", "2 access keys".
///
/// Use [`plural`] for irregular nouns and for verbs.
pub fn count(number: impl Display, noun: &str) -> String {
    format!("{number} {noun}{}", plural(&number, "", "s"))
}

/// Returns `one` if `number` is 1, and `other` otherwise: `plural(n, "alias is", "aliases are")`.
pub fn plural<'a>(number: impl Display, one: &'a str, other: &'a str) -> &'a str {
    // Comparing the text accepts every integer type, and references to them.
    if number.to_string() == "1" { one } else { other }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        assert_eq!(
            [0, 1, 2, 11].map(|number| count(number, "key")),
            ["0 keys", "1 key", "2 keys", "11 keys"]
        );
        assert_eq!(
            [0_u64, 1].map(|number| plural(number, "has", "have")),
            ["have", "has"]
        );
    }
}
