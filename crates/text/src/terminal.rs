//! Output that may contain text chosen by callers, such as descriptions, tags and user agents.

use std::borrow::Cow;

/// Replaces the characters that control a terminal or reorder a line by `\uXXXX`.
///
/// Tabs, line feeds and CRLF stay, and a lone carriage return becomes a line feed. JSON keeps its meaning,
/// because the other characters can occur only inside its strings.
pub fn escape_for_terminal(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\r' if characters.peek() == Some(&'\n') => escaped.push('\r'),
            '\r' => escaped.push('\n'),
            _ if is_unsafe(character) => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
            _ => escaped.push(character),
        }
    }
    Cow::Owned(escaped)
}

/// Quotes `word` for a POSIX shell where necessary. A name from a server or a file must not be able to
/// inject anything into a command that an operator pastes.
pub fn shell_word(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@+,".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace(char::is_control, " ").replace('\'', r"'\''"))
    }
}

fn is_unsafe(character: char) -> bool {
    match character {
        '\t' | '\n' => false,
        // Unicode's Bidi_Control characters, and the line and paragraph separators.
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        // C0, DEL and C1.
        _ => character.is_control(),
    }
}

/// Shortens text from a file or a server, and replaces everything in it but printable ASCII.
pub fn printable(text: &str, characters_max: usize) -> String {
    let replace = |character: char| match character {
        ' '..='~' => character,
        _ => '?',
    };
    text.chars().take(characters_max).map(replace).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_escaped() {
        assert_eq!(
            escape_for_terminal("\u{1b}[2J \u{7f} \u{9b}2J \u{202e}txt \u{2066} over\rwritten"),
            "\\u001b[2J \\u007f \\u009b2J \\u202etxt \\u2066 over\nwritten"
        );
    }

    #[test]
    fn ordinary_text_in_any_script_is_unchanged() {
        let text = "מפתח\tمفتاح 鍵 👩\u{200d}💻\r\nsecond line\n";
        assert_eq!(escape_for_terminal(text), text);
    }
}
