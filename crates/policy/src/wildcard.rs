//! Texts with `*` and `?`, and whether another text matches them.
//!
//! No regular expressions, no recursion, no going back further than to the last `*`: a pattern costs at most its length times
//! the text's, and every step of that is paid for.

use crate::budget::{BudgetExhausted, Context};

/// Stands for `*` in a pattern's bytes. No UTF-8 text has this byte, so that a text put into a pattern stays literal.
const ANY: u8 = 0xFF;

/// Stands for `?`: one character.
const ONE: u8 = 0xFE;

/// A text in which wildcards may stand.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pattern {
    bytes: Vec<u8>,
    /// How many bytes stand before the first wildcard: all, if there is none.
    head: usize,
    /// How many bytes stand behind the last wildcard.
    tail: usize,
}

impl Pattern {
    /// A pattern of UTF-8 texts, [`ANY`] and [`ONE`].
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

    /// Whether the pattern matches the whole of `text`.
    pub(crate) fn matches(&self, text: &str, context: &mut Context<'_>) -> Result<bool, BudgetExhausted> {
        self.matches_segmented(text, 0, context)
    }

    /// As [`Self::matches`], but wildcards take no colon that stands before `segments_end`. With an ARN's fifth colon in front of the
    /// fence, each of its six parts is matched for itself.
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
        let (before, after) = (text.len() - self.tail, self.bytes.len() - self.tail);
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

/// The byte that stands for this one where `*` and `?` are wildcards.
pub(crate) const fn wildcard_or_byte(byte: u8) -> u8 {
    match byte {
        b'*' => ANY,
        b'?' => ONE,
        other => other,
    }
}

/// What is left of pattern and text between the first wildcard and the last.
struct Middle<'a> {
    pattern: &'a [u8],
    text: &'a [u8],
    segments_end: usize,
}

impl Middle<'_> {
    fn matches(&self, context: &mut Context<'_>) -> Result<bool, BudgetExhausted> {
        let (mut p, mut t) = (0, 0);
        // Where the pattern goes on behind the last `*`, and the text behind what that has taken.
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
                        (p, t) = (resume, consumed);
                    }
                    _ => return Ok(false),
                },
            }
        }
        context.charge_bytes(self.pattern.len() - p)?;
        Ok(self.pattern[p..].iter().all(|byte| *byte == ANY))
    }

    /// Whether a wildcard may take the character at `t`.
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

/// The length in UTF-8 of a character that begins with this byte.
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

    /// Says by trying everything what [`Pattern::matches_segmented`] says quickly.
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

    /// All texts of up to `length` of these characters.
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
