//! Rewrites the principals in a policy document.
//!
//! Stored policies contain unique ids instead of ARNs, so that a principal recreated under the same name
//! inherits no permissions.

use serde_json::Value;

/// Replaces each principal for which `rename` returns a new name, and preserves all other text.
///
/// `text` should be a valid policy. For other input the function terminates, but the result is unspecified.
pub fn with_principals(text: &str, mut rename: impl FnMut(&str) -> Option<String>) -> String {
    let mut cursor = Cursor::default();
    let mut renamed = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(['"', '{', '}', '[', ']', ',', ':']) {
        let (before, from) = rest.split_at(at);
        renamed.push_str(before);
        let (token, after) = from.split_at(token_bytes(from));
        rest = after;

        let mut new = None;
        if token.len() == 1 {
            cursor.advance(token);
        } else if let Ok(string) = serde_json::from_str::<String>(token) {
            let is_principal = cursor.is_principal(&string);
            if is_principal {
                new = rename(&string);
            }
        }

        match new.and_then(|name| serde_json::to_string(&name).ok()) {
            Some(name) => renamed.push_str(&name),
            None => renamed.push_str(token),
        }
    }

    renamed.push_str(rest);
    renamed
}

/// Removes empty lists, such as `"Service": []`, from the principals of a valid document. They name nobody,
/// and a stored policy does not keep them. A document without such lists is returned unchanged.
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

/// The length in bytes of the first token: a JSON string or one punctuation character.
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

/// The scanner's position in the structure of a document.
#[derive(Default)]
struct Cursor {
    /// One entry per enclosing container: true for an object, false for a list.
    within: Vec<bool>,
    /// Whether the next string is a value rather than a member name.
    is_value: bool,
    /// The nesting depth of the Principal or NotPrincipal being scanned, if any.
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

    /// Whether `string` names a principal. Also records where a Principal or NotPrincipal element starts.
    fn is_principal(&mut self, string: &str) -> bool {
        if self.is_value {
            return self.principals_within.is_some();
        }
        // Two enclosing objects means a statement: the document and the statement itself.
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
    fn escaped_quotation_mark_does_not_end_a_string() {
        let text = r#"{"Statement":{"Sid":"\"\\","Principal":{"AWS":"a"}}}"#;
        assert_eq!(renamed(text), text.replace(r#""a""#, r#""b\"""#));
    }

    #[test]
    fn invalid_documents_are_returned_unchanged() {
        for text in ["", "{", "}}}}", "\"", "\"\\", "[\"Principal\":", "ü{\"a"] {
            assert_eq!(renamed(text), text);
        }
    }
}
