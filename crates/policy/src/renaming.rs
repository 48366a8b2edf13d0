//! Other names for the principals of a document, whose text stays as it is in all else: services that keep policies keep unique
//! ids in them instead of names, so that whoever is made again under an old name inherits nothing.

use serde_json::Value;

/// The same text with other names for those principals for which `rename` has one. The text is a document that was read before; of any
/// other, no more is promised than that this ends.
pub fn with_principals(text: &str, mut rename: impl FnMut(&str) -> Option<String>) -> String {
    let mut cursor = Cursor::default();
    let mut renamed = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(['"', '{', '}', '[', ']', ',', ':']) {
        let (before, from) = rest.split_at(at);
        renamed.push_str(before);
        let (token, after) = from.split_at(token_bytes(from));
        rest = after;
        let new = match token.len() {
            1 => {
                cursor.advance(token);
                None
            }
            _ => serde_json::from_str::<String>(token)
                .ok()
                .filter(|string| cursor.is_principal(string))
                .and_then(|name| rename(&name)),
        };
        match new.and_then(|name| serde_json::to_string(&name).ok()) {
            Some(name) => renamed.push_str(&name),
            None => renamed.push_str(token),
        }
    }
    renamed.push_str(rest);
    renamed
}

/// Removes empty lists, such as `"Service": []`, from the principals of a valid document. Older releases
/// cannot parse them, so they must not be stored. A document without such lists is returned unchanged.
pub fn without_empty_principal_lists(text: String) -> String {
    let mut document: Value = serde_json::from_str(&text).unwrap_or_default();
    let statements = match document.get_mut("Statement") {
        Some(Value::Array(statements)) => statements.as_mut_slice(),
        Some(statement) => std::slice::from_mut(statement),
        None => &mut [],
    };
    let mut is_changed = false;
    for statement in statements {
        for element in ["Principal", "NotPrincipal"] {
            if let Some(Value::Object(kinds)) = statement.get_mut(element) {
                let before = kinds.len();
                kinds.retain(|_, names| !names.as_array().is_some_and(Vec::is_empty));
                is_changed |= kinds.len() < before;
            }
        }
    }
    if is_changed { document.to_string() } else { text }
}

/// The length of the string with which a text begins, or of its one sign.
fn token_bytes(text: &str) -> usize {
    if !text.starts_with('"') {
        return 1;
    }
    let mut is_escaped = false;
    let end = text.bytes().enumerate().skip(1).find(|(_, byte)| {
        let ends = *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        ends
    });
    end.map_or(text.len(), |(at, _)| at + 1)
}

/// Where in a document a reader is.
#[derive(Default)]
struct Cursor {
    /// Of each value that holds this one, whether it is an object.
    within: Vec<bool>,
    /// The next string is no member's name.
    is_value: bool,
    /// How many values hold the Principal or NotPrincipal that is being read.
    principals_within: Option<usize>,
}

impl Cursor {
    fn advance(&mut self, token: &str) {
        match token {
            "{" | "[" => {
                self.within.push(token == "{");
                self.is_value = token == "[";
            }
            ":" => self.is_value = true,
            _ => {
                if token != "," {
                    self.within.pop();
                }
                self.is_value = self.within.last() == Some(&false);
                if self
                    .principals_within
                    .is_some_and(|depth| self.within.len() <= depth)
                {
                    self.principals_within = None;
                }
            }
        }
    }

    /// Whether a string is a principal's name; notes where such names begin.
    fn is_principal(&mut self, string: &str) -> bool {
        if self.is_value {
            return self.principals_within.is_some();
        }
        // A statement is an object within the document's.
        let objects = self.within.iter().filter(|is_object| **is_object).count();
        if objects == 2 && matches!(string, "Principal" | "NotPrincipal") {
            self.principals_within = Some(self.within.len());
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::with_principals;

    fn renamed(text: &str) -> String {
        with_principals(text, |name| (name == "a").then(|| "b\"".to_owned()))
    }

    #[test]
    fn only_principals_are_renamed() {
        let text = r#"{ "Id": "a", "Statement" : [{"Sid":"a","Principal":{"AWS":["a", "c"],"Service":"a"},
            "Action":"a","Condition":{"StringEquals":{"Principal":"a","a":["a"]}}},{"NotPrincipal":{"AWS":"\u0061"},"Sid":"a"}]}"#;
        let expected = text
            .replace(r#"["a", "c"],"Service":"a""#, r#"["b\"", "c"],"Service":"b\"""#)
            .replace(r#""\u0061""#, r#""b\"""#);
        assert_eq!(renamed(text), expected);
        let one = r#"{"Statement":{"Principal":{"AWS":"a"},"Resource":"a"}}"#;
        assert_eq!(renamed(one), one.replacen("\"a\"", "\"b\\\"\"", 1));
    }

    #[test]
    fn invalid_documents_are_returned_unchanged() {
        for text in ["", "{", "}}}}", "\"", "\"\\", "[\"Principal\":", "ü{\"a"] {
            assert_eq!(renamed(text), text);
        }
    }
}
