//! Matches strings against patterns with `*` and `?`.
//!
//! The matcher is iterative and backtracks only to the most recent `*`. The cost is at most the pattern's
//! length times the text's length, and every step is charged to the budget.

use crate::budget::{BudgetExhausted, Context};

/// Encodes `*` in a pattern. This byte never occurs in UTF-8, so text inserted into a pattern stays literal.
const ANY: u8 = 0xFF;

/// Encodes `?`, which matches one character.
const ONE: u8 = 0xFE;

/// A compiled wildcard pattern.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pattern {
    bytes: Vec<u8>,
    /// The number of bytes before the first wildcard, or the whole length if there is none.
    head: usize,
    /// The number of bytes after the last wildcard.
    tail: usize,
}

impl Pattern {
    /// Creates a pattern from UTF-8 text mixed with [`ANY`] and [`ONE`].
    pub(crate) fn new(bytes: Vec<u8>) -> Self {
        let wildcard = |byte: &u8| matches!(*byte, ANY | ONE);
        let head = bytes.iter().position(wildcard).unwrap_or(bytes.len());
        let last = bytes.iter().rposition(wildcard);
        let tail = last.map_or(0, |last| bytes.len() - last - 1);
        Self { bytes, head, tail }
    }

    /// A pattern in which `*` and `?` are wildcards.
    pub(crate) fn with_wildcards(text: &str) -> Self {
        Self::new(text.bytes().map(wildcard_or_byte).collect())
    }

    /// The text after the last wildcard.
    pub(crate) fn suffix(&self) -> Option<&str> {
        str::from_utf8(self.bytes.rsplit(|byte| matches!(*byte, ANY | ONE)).next()?).ok()
    }

    /// Whether the pattern matches the whole of `text`.
    pub(crate) fn matches(&self, text: &str, context: &mut Context<'_>) -> Result<bool, BudgetExhausted> {
        self.matches_segmented(text, 0, context)
    }

    /// Like [`Self::matches`], but wildcards cannot match a colon before byte offset `segments_end`. With
    /// that offset just past an ARN's fifth colon, the ARN's six parts are matched separately.
    pub(crate) fn matches_segmented(
        &self,
        text: &str,
        segments_end: usize,
        context: &mut Context<'_>,
    ) -> Result<bool, BudgetExhausted> {
        let text = text.as_bytes();
        context.charge(1)?;
        if self.head == self.bytes.len() {
            context.charge_bytes(text.len().min(self.head))?;
            return Ok(text == self.bytes);
        }

        let literal = self.head + self.tail;
        if text.len() < literal {
            return Ok(false);
        }
        context.charge_bytes(literal)?;
        let before = text.len() - self.tail;
        let after = self.bytes.len() - self.tail;
        if text[..self.head] != self.bytes[..self.head] || text[before..] != self.bytes[after..] {
            return Ok(false);
        }

        let middle = Middle {
            pattern: &self.bytes[self.head..after],
            text: &text[self.head..before],
            segments_end: segments_end.saturating_sub(self.head),
        };
        middle.matches(context)
    }
}

/// Encodes `*` and `?` as wildcards, and returns other bytes unchanged.
pub(crate) const fn wildcard_or_byte(byte: u8) -> u8 {
    match byte {
        b'*' => ANY,
        b'?' => ONE,
        other => other,
    }
}

/// The pattern and text that remain after removing the literal prefix and suffix.
struct Middle<'a> {
    pattern: &'a [u8],
    text: &'a [u8],
    segments_end: usize,
}

impl Middle<'_> {
    fn matches(&self, context: &mut Context<'_>) -> Result<bool, BudgetExhausted> {
        let mut p = 0;
        let mut t = 0;
        // The backtracking point: the pattern offset after the last `*`, and the text offset after what that
        // `*` has consumed.
        let mut last: Option<(usize, usize)> = None;

        while t < self.text.len() {
            context.charge(1)?;
            match self.pattern.get(p) {
                Some(&ANY) if p + 1 == self.pattern.len() => return self.may_consume_rest(t, context),
                Some(&ANY) => {
                    p += 1;
                    last = Some((p, t));
                }
                Some(&ONE) if self.may_consume(t) => {
                    p += 1;
                    t += character_bytes(self.text[t]);
                }
                Some(&byte) if byte == self.text[t] => {
                    p += 1;
                    t += 1;
                }
                _ => match last {
                    Some((resume, consumed)) if self.may_consume(consumed) => {
                        let consumed = consumed + character_bytes(self.text[consumed]);
                        last = Some((resume, consumed));
                        p = resume;
                        t = consumed;
                    }
                    _ => return Ok(false),
                },
            }
        }

        context.charge_bytes(self.pattern.len() - p)?;
        Ok(self.pattern[p..].iter().all(|byte| *byte == ANY))
    }

    /// Whether a wildcard may match the character at `t`.
    fn may_consume(&self, t: usize) -> bool {
        t >= self.segments_end || self.text[t] != b':'
    }

    fn may_consume_rest(&self, t: usize, context: &mut Context<'_>) -> Result<bool, BudgetExhausted> {
        let segmented = self
            .text
            .get(t..self.segments_end.min(self.text.len()))
            .unwrap_or_default();
        context.charge_bytes(segmented.len())?;
        Ok(!segmented.contains(&b':'))
    }
}

/// The length of the UTF-8 character that begins with this byte.
const fn character_bytes(first: u8) -> usize {
    match first {
        0..0xC0 => 1,
        0xC0..0xE0 => 2,
        0xE0..0xF0 => 3,
        _ => 4,
    }
}

#[cfg(test)]
mod tests {
    use super::Pattern;
    use crate::budget::{BudgetExhausted, Context};
    use crate::tests::NO_FACTS;

    fn matches(pattern: &str, text: &str) -> bool {
        let pattern = Pattern::with_wildcards(pattern);
        pattern.matches(text, &mut Context::new(&NO_FACTS)).unwrap()
    }

    #[test]
    fn asterisk_matches_any_run_and_question_mark_one_character() {
        for (pattern, text) in [
            ("", ""),
            ("*", ""),
            ("*", "anything: at/all"),
            ("a*c", "ac"),
            ("a*c", "abcbc"),
            ("*b*", "abc"),
            ("a?c", "abc"),
            ("?", "ß"),
            ("??", "ßa"),
            ("??", "日a"),
            ("??", "𝄞a"),
            ("*?", "日本"),
            ("a*b?d*", "axxbcbcdx"),
        ] {
            assert!(matches(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [
            ("", "a"),
            ("?", ""),
            ("?", "ab"),
            ("a*c", "abcd"),
            ("ab*bc", "abc"),
            ("??", "ß"),
            ("A", "a"),
        ] {
            assert!(!matches(pattern, text), "{pattern} {text}");
        }
    }

    /// A slow recursive reference for [`Pattern::matches_segmented`].
    fn matches_by_brute_force(pattern: &[char], text: &[char], segments_end: usize) -> bool {
        let may_consume = |text: &[char]| text.first().is_some_and(|c| *c != ':' || segments_end == 0);
        match pattern.split_first() {
            None => text.is_empty(),
            Some(('*', rest)) => {
                matches_by_brute_force(rest, text, segments_end)
                    || may_consume(text)
                        && matches_by_brute_force(pattern, &text[1..], segments_end.saturating_sub(1))
            }
            Some(('?', rest)) => {
                may_consume(text) && matches_by_brute_force(rest, &text[1..], segments_end.saturating_sub(1))
            }
            Some((c, rest)) => {
                text.first() == Some(c)
                    && matches_by_brute_force(rest, &text[1..], segments_end.saturating_sub(1))
            }
        }
    }

    /// All strings over `characters` of up to `length` characters.
    fn texts(characters: &[char], length: usize) -> Vec<Vec<char>> {
        let mut all = vec![vec![]];
        let mut from = 0;
        for _ in 0..length {
            let to = all.len();
            for index in from..to {
                for c in characters {
                    let mut longer = all[index].clone();
                    longer.push(*c);
                    all.push(longer);
                }
            }
            from = to;
        }
        all
    }

    #[test]
    fn short_patterns_agree_with_brute_force_matching() {
        let texts_to_match = texts(&['a', 'b', ':'], 4);
        for pattern in texts(&['a', 'b', ':', '*', '?'], 5) {
            let compiled = Pattern::with_wildcards(&pattern.iter().collect::<String>());
            for text in &texts_to_match {
                for segments_end in [0, 2, 4] {
                    let expected = matches_by_brute_force(&pattern, text, segments_end);
                    let text: String = text.iter().collect();
                    let mut context = Context::new(&NO_FACTS);
                    let actual = compiled
                        .matches_segmented(&text, segments_end, &mut context)
                        .unwrap();
                    assert_eq!(actual, expected, "{pattern:?} {text} {segments_end}");
                }
            }
        }
    }

    #[test]
    fn pathological_pattern_exhausts_the_budget() {
        let pattern = Pattern::with_wildcards(&format!("*{}b*", "a".repeat(2000)));
        let text = "a".repeat(8000);
        let mut context = Context::new(&NO_FACTS);
        assert_eq!(pattern.matches(&text, &mut context), Err(BudgetExhausted));
    }
}
