//! Parses a request body into a JSON tree. It must be valid UTF-8, of limited depth and without duplicate
//! members.
//!
//! Duplicates are rejected because parsers disagree on which one counts. A signed request could otherwise
//! mean one thing here and another in a log or a proxy.

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

/// The deepest allowed nesting of objects and lists. The service model needs four levels.
const DEPTH_MAX: u32 = 32;

/// The members of an object, which have distinct names. Shapes have few members, so a list is faster than a
/// map.
pub(crate) struct Members<'a>(pub(super) Vec<(Cow<'a, str>, Json<'a>)>);

impl<'a> Members<'a> {
    /// Removes a member and returns its value.
    pub(super) fn remove(&mut self, name: &str) -> Option<Json<'a>> {
        let position = self.0.iter().position(|(other, _)| other == name)?;
        Some(self.0.swap_remove(position).1)
    }

    /// Removes and returns the elements of the member `name`, if it is a list.
    pub(super) fn take_elements(&mut self, name: &str) -> Vec<Json<'a>> {
        match self.0.iter_mut().find(|(other, _)| other == name) {
            Some((_, Json::List(elements))) => std::mem::take(elements),
            _ => Vec::new(),
        }
    }
}

/// A JSON value. Strings without escapes are borrowed from the body. It does not implement Debug, because it
/// may contain plaintext.
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(Cow<'a, str>),
    List(Vec<Self>),
    Object(Members<'a>),
}

impl Json<'_> {
    /// Returns the token name that AWS's error messages use for this value.
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::Null => "NULL_VALUE",
            Self::Bool(true) => "TRUE_VALUE",
            Self::Bool(false) => "FALSE_VALUE",
            Self::Integer(_) | Self::Float(_) => "NUMBER_VALUE",
            Self::Text(_) => "STRING_VALUE",
            Self::List(_) => "START_ARRAY",
            Self::Object(_) => "START_OBJECT",
        }
    }
}

/// The reason why a body is not a valid JSON object. It never quotes the body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Malformed(pub(crate) &'static str);

/// Parses a body that must be a JSON object.
pub(crate) fn parse(body: &[u8]) -> Result<Members<'_>, Malformed> {
    let problem = Cell::new("The request body is not valid JSON.");
    let mut input = serde_json::Deserializer::from_slice(body);
    let within = DepthLimited {
        levels: DEPTH_MAX,
        problem: &problem,
    };
    let parsed = within
        .deserialize(&mut input)
        .and_then(|value| input.end().map(|()| value));
    match parsed {
        Ok(Json::Object(members)) => Ok(members),
        Ok(_) => Err(Malformed("The request body is not a JSON object.")),
        // Do not use serde's message, because it quotes the input.
        Err(_) => Err(Malformed(problem.get())),
    }
}

/// Deserializes a value with at most `levels` levels of nesting.
#[derive(Clone, Copy)]
struct DepthLimited<'p> {
    levels: u32,
    problem: &'p Cell<&'static str>,
}

impl DepthLimited<'_> {
    fn one_level_down<E: Error>(self) -> Result<Self, E> {
        match self.levels.checked_sub(1) {
            Some(levels) => Ok(Self { levels, ..self }),
            None => Err(self.refuse("The request body is nested too deeply.")),
        }
    }

    fn refuse<E: Error>(self, problem: &'static str) -> E {
        self.problem.set(problem);
        E::custom(problem)
    }
}

impl<'de> DeserializeSeed<'de> for DepthLimited<'_> {
    type Value = Json<'de>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Json<'de>, D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for DepthLimited<'_> {
    type Value = Json<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Json<'de>, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Json<'de>, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Json<'de>, E> {
        Ok(Json::Integer(value))
    }

    /// No member can hold an integer beyond `i64`, so losing its precision is harmless.
    #[allow(clippy::cast_precision_loss)]
    fn visit_u64<E: Error>(self, value: u64) -> Result<Json<'de>, E> {
        Ok(i64::try_from(value).map_or(Json::Float(value as f64), Json::Integer))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Json<'de>, E> {
        Ok(Json::Float(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Json<'de>, E> {
        Ok(Json::Text(Cow::Owned(value.to_owned())))
    }

    fn visit_borrowed_str<E: Error>(self, value: &'de str) -> Result<Json<'de>, E> {
        Ok(Json::Text(Cow::Borrowed(value)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Json<'de>, A::Error> {
        let below = self.one_level_down::<A::Error>()?;
        let mut list = Vec::new();
        while let Some(element) = elements.next_element_seed(below)? {
            list.push(element);
        }
        Ok(Json::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Json<'de>, A::Error> {
        let below = self.one_level_down::<A::Error>()?;
        let mut members = Vec::new();
        while let Some(name) = entries.next_key_seed(Name)? {
            members.push((name, entries.next_value_seed(below)?));
        }
        members.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        if members.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            return Err(self.refuse("The request body has a duplicate member."));
        }
        Ok(Json::Object(Members(members)))
    }
}

/// Deserializes a member's name.
struct Name;

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Cow<'de, str>, D::Error> {
        input.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for Name {
    type Value = Cow<'de, str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Cow<'de, str>, E> {
        Ok(Cow::Owned(name.to_owned()))
    }

    fn visit_borrowed_str<E: Error>(self, name: &'de str) -> Result<Cow<'de, str>, E> {
        Ok(Cow::Borrowed(name))
    }
}
