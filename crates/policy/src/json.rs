//! A strict JSON parser for policies.
//!
//! Duplicate members are rejected at any depth. Parsers disagree about which duplicate wins, and the
//! discarded one could be a Deny.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::Malformed;
use crate::malformed::quoted;

/// The maximum size of a document, including white space. It exceeds the limit of every AWS API.
pub(crate) const DOCUMENT_BYTES_MAX: usize = 131_072;

/// The maximum nesting of lists and objects. The deepest valid element, a condition's value list, is at this
/// depth.
pub(crate) const DEPTH_MAX: usize = 6;

/// The maximum number of values in a document, including lists and objects.
pub(crate) const VALUES_MAX: usize = 10_000;

/// The members of an object by name.
pub(crate) type Members = BTreeMap<String, Json>;

/// A JSON value in a policy document.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    /// A number, as text.
    Number(String),
    Text(String),
    List(Vec<Json>),
    Object(Members),
}

impl Json {
    /// Parses a document, enforcing the limits on size, depth and number of values.
    pub(crate) fn parse(text: &str) -> Result<Self, Malformed> {
        if text.len() > DOCUMENT_BYTES_MAX {
            let why = format!(
                "the policy has {} bytes, but the limit is {DOCUMENT_BYTES_MAX}",
                text.len()
            );
            return Err(Malformed::new(why));
        }
        let values_left = Cell::new(VALUES_MAX);
        let reader = Reader {
            depth_left: DEPTH_MAX,
            values_left: &values_left,
        };
        let mut deserializer = serde_json::Deserializer::from_str(text);
        let value = reader.deserialize(&mut deserializer);
        value
            .and_then(|value| deserializer.end().map(|()| value))
            .map_err(|error| Malformed::new(error.to_string()))
    }

    /// Returns the string, or an error if the value has another type.
    pub(crate) fn text(&self) -> Result<&str, Malformed> {
        match self {
            Self::Text(text) => Ok(text),
            other => Err(Malformed::new(format!(
                "expected a string, found {}",
                other.type_name()
            ))),
        }
    }

    /// Applies `read` to each value of a list, and fails if the list is empty. Any other value counts as a
    /// list of one.
    pub(crate) fn each<T>(
        &self,
        mut read: impl FnMut(&Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let Self::List(values) = self else {
            return read(self).map(|value| vec![value]);
        };
        if values.is_empty() {
            return Err(Malformed::new("the list is empty"));
        }
        let indexed = values.iter().enumerate();
        indexed
            .map(|(index, value)| {
                read(value).map_err(|malformed| malformed.within(format_args!("[{index}]")))
            })
            .collect()
    }

    /// The values of an object's member, which is one value or a list. Empty if there is no such member.
    pub(crate) fn member(&self, name: &str) -> &[Self] {
        let Self::Object(members) = self else {
            return &[];
        };
        match members.get(name) {
            Some(Self::List(values)) => values,
            Some(value) => std::slice::from_ref(value),
            None => &[],
        }
    }

    /// The strings among the values of a member.
    pub(crate) fn texts<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.member(name).iter().filter_map(|value| value.text().ok())
    }

    /// The value's type for error messages, such as "a number".
    pub(crate) const fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::Text(_) => "a string",
            Self::List(_) => "a list",
            Self::Object(_) => "an object",
        }
    }
}

/// Deserializes one value while tracking the remaining depth and number of values.
#[derive(Clone, Copy)]
struct Reader<'a> {
    depth_left: usize,
    values_left: &'a Cell<usize>,
}

impl Reader<'_> {
    fn deeper<E: Error>(self) -> Result<Self, E> {
        let depth_left = self.depth_left.checked_sub(1);
        let depth_left = depth_left.ok_or_else(|| E::custom("lists and objects are nested too deeply"))?;
        Ok(Self { depth_left, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Json, D::Error> {
        let left = self.values_left.get().checked_sub(1);
        let left = left
            .ok_or_else(|| D::Error::custom(format_args!("the policy has more than {VALUES_MAX} values")))?;
        self.values_left.set(left);
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Json, E> {
        Ok(Json::Text(text.to_owned()))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Json, E> {
        Ok(Json::Number(number.to_string()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Json, E> {
        Ok(Json::Number(number.to_string()))
    }

    /// Converts decimals to text. Large integers that arrive here have lost digits and would equal numbers
    /// other than the one written, so they are rejected.
    fn visit_f64<E: Error>(self, number: f64) -> Result<Json, E> {
        const EXACT_BELOW: f64 = 9_007_199_254_740_992.0;
        if number.abs() < EXACT_BELOW {
            return Ok(Json::Number(number.to_string()));
        }
        Err(E::custom(
            "a number this large must be written in quotation marks",
        ))
    }

    fn visit_unit<E: Error>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Json, A::Error> {
        let reader = self.deeper()?;
        let mut values = Vec::new();
        while let Some(value) = sequence.next_element_seed(reader)? {
            values.push(value);
        }
        Ok(Json::List(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Json, A::Error> {
        let reader = self.deeper()?;
        let mut members = Members::new();
        while let Some(name) = map.next_key::<String>()? {
            if members.contains_key(&name) {
                return Err(A::Error::custom(format_args!("{} appears twice", quoted(&name))));
            }
            let value = map.next_value_seed(reader)?;
            members.insert(name, value);
        }
        Ok(Json::Object(members))
    }
}

#[cfg(test)]
mod tests {
    use super::{DEPTH_MAX, DOCUMENT_BYTES_MAX, Json, VALUES_MAX};

    fn parse_error(text: &str) -> String {
        Json::parse(text).unwrap_err().to_string()
    }

    #[test]
    fn duplicate_members_are_rejected_at_any_depth_or_escaping() {
        for text in [
            r#"{"a":1,"a":1}"#,
            r#"{"b":[{"c":{"a":1,"a":2}}]}"#,
            r#"{"a":1,"\u0061":1}"#,
        ] {
            let why = parse_error(text);
            assert!(why.contains("\"a\" appears twice at line 1 column"), "{why}");
        }
    }

    #[test]
    fn depth_size_and_value_limits_are_enforced() {
        let deep = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(Json::parse(&deep(DEPTH_MAX)).is_ok());
        assert!(parse_error(&deep(DEPTH_MAX + 1)).contains("deep"));
        assert!(parse_error(&deep(60_000)).contains("deep"));
        let many = |values: usize| format!("[{}0]", "0,".repeat(values - 2));
        assert!(Json::parse(&many(VALUES_MAX)).is_ok());
        assert!(parse_error(&many(VALUES_MAX + 1)).contains("values"));
        assert!(Json::parse(&format!("{}0", " ".repeat(DOCUMENT_BYTES_MAX - 1))).is_ok());
        assert!(parse_error(&" ".repeat(DOCUMENT_BYTES_MAX + 1)).contains("bytes"));
    }

    #[test]
    fn numbers_keep_their_digits_or_are_rejected() {
        let number = |text: &str| match Json::parse(text) {
            Ok(Json::Number(number)) => number,
            other => panic!("{other:?}"),
        };
        assert_eq!(number("111122223333"), "111122223333");
        assert_eq!(number("-0.25"), "-0.25");
        assert_eq!(number("18446744073709551615"), "18446744073709551615");
        assert!(parse_error("9007199254740992.0").contains("quotation marks"));
        assert!(parse_error("18446744073709551616").contains("quotation marks"));
    }

    #[test]
    fn value_of_the_wrong_type_is_named_in_the_error() {
        let error = Json::parse("[]").unwrap().text().unwrap_err();
        assert_eq!(error.to_string(), "expected a string, found a list");
    }
}
