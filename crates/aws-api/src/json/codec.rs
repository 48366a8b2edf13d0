//! The AWS JSON encoding of each member type. Blobs are base64, and timestamps are seconds since 1970 with
//! milliseconds.
//!
//! In a request, `null` counts as absent and unknown members are ignored. In a response, absent members are
//! omitted. Missing required members are reported here, because after decoding, an absent string and an empty
//! one are the same. All other validation belongs to the operations.

use super::value::{Json, Members};
use base64::Engine;
use kms_transport::http::SecretBuffer;
use prost::Message;
use prost_types::Timestamp;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Standard base64 with padding, using vector instructions where the library has them.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
static BASE64: LazyLock<base64::engine::Simd> =
    LazyLock::new(|| base64::engine::Simd::standard(base64::engine::general_purpose::PAD));
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
static BASE64: LazyLock<base64::engine::GeneralPurpose> =
    LazyLock::new(|| base64::engine::general_purpose::STANDARD);

/// The most missing members that an error message lists. The message still gives the total.
const ABSENT_REPORTED_MAX: usize = 10;

/// The range of timestamps: the years 1 to 9999, as in `google.protobuf.Timestamp`.
const SECONDS_MIN: f64 = -62_135_596_800.0;
const SECONDS_MAX: f64 = 253_402_300_799.0;

/// The placeholder name of a field that AWS's service model lacks, and that only gRPC exposes.
pub(super) const NOT_IN_THE_MODEL: &str = "-";

/// A member's value has the wrong type or format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WrongType(pub(super) String);

pub(super) fn wrong_type<T>(found: &Json<'_>, expected: &str) -> Result<T, WrongType> {
    Err(WrongType(match found {
        Json::List(_) => "Start of list found where not expected".to_owned(),
        Json::Object(_) => "Start of structure or map found where not expected.".to_owned(),
        scalar => format!("{} can not be converted to {expected}", scalar.kind()),
    }))
}

/// Collects the missing members while a request is decoded.
#[derive(Default)]
pub(crate) struct Reader {
    absent: usize,
    /// The paths of the first missing members, in the notation of validation messages but with a leading dot:
    /// `.tags.1.member.tagKey`.
    paths: Vec<String>,
}

impl Reader {
    /// Removes the member `name` from an object and decodes it.
    pub(super) fn member<M: Member>(
        &mut self,
        given: &mut Members<'_>,
        name: &str,
        required: bool,
    ) -> Result<M, WrongType> {
        let value = match name {
            NOT_IN_THE_MODEL => None,
            _ => given.remove(name).filter(|value| !matches!(value, Json::Null)),
        };
        let known = self.paths.len();
        if value.is_none() && (required || M::REQUIRED) {
            self.record_absent();
        }
        let member = M::read(value, self);
        if self.paths.len() > known {
            self.prefix_paths(known, &member_step(name));
        }
        member
    }

    fn element<V: Value>(&mut self, position: usize, value: Json<'_>) -> Result<V, WrongType> {
        let known = self.paths.len();
        let element = V::from_json(value, self);
        if self.paths.len() > known {
            self.prefix_paths(known, &format!(".{}.member", position + 1));
        }
        element
    }

    fn record_absent(&mut self) {
        self.absent += 1;
        if self.paths.len() < ABSENT_REPORTED_MAX {
            self.paths.push(String::new());
        }
    }

    /// Paths are built from their end, on the way out, so that a valid request builds none.
    fn prefix_paths(&mut self, first: usize, step: &str) {
        for path in &mut self.paths[first..] {
            path.insert_str(0, step);
        }
    }

    /// Returns the validation message, if any required member was missing.
    pub(super) fn validation_errors(&self) -> Option<String> {
        let plural = if self.absent == 1 { "" } else { "s" };
        let message = |path: &String| {
            let path = path.trim_start_matches('.');
            format!("Value null at '{path}' failed to satisfy constraint: Member must not be null")
        };
        (self.absent > 0).then(|| {
            let messages: Vec<String> = self.paths.iter().map(message).collect();
            format!(
                "{} validation error{plural} detected: {}",
                self.absent,
                messages.join("; ")
            )
        })
    }
}

/// Converts `KeyId` to `.keyId`.
fn member_step(name: &str) -> String {
    let (first, rest) = name.split_at(1);
    format!(".{}{rest}", first.to_ascii_lowercase())
}

/// Writes the members of one JSON object.
pub(crate) struct ObjectWriter<'o> {
    out: &'o mut SecretBuffer,
    first: bool,
}

impl<'o> ObjectWriter<'o> {
    pub(super) fn begin(out: &'o mut SecretBuffer) -> Self {
        out.append(b"{");
        Self { out, first: true }
    }

    pub(super) fn end(self) {
        self.out.append(b"}");
    }

    /// Writes a member unless it is absent. An empty list counts as absent unless `always` is set.
    pub(super) fn member<M: Member>(&mut self, name: &str, member: &M, always: bool) {
        if name == NOT_IN_THE_MODEL || !(member.is_present() || always) {
            return;
        }
        if !std::mem::take(&mut self.first) {
            self.out.append(b",");
        }
        // The names of members need no escapes.
        self.out.append(b"\"");
        self.out.append(name.as_bytes());
        self.out.append(b"\":");
        member.write(self.out);
    }
}

/// A structure of AWS's service model, implemented by the matching protobuf message.
pub(crate) trait Shape: Message + Default {
    /// The protobuf field name and the AWS member name of each member, in field order.
    const MEMBERS: &'static [(&'static str, &'static str)];

    /// Removes the known members from `given` and decodes them.
    fn read_members(given: &mut Members<'_>, reader: &mut Reader) -> Result<Self, WrongType>;

    /// Writes the members that are present.
    fn write_members(&self, writer: &mut ObjectWriter<'_>);
}

/// A member of a shape, which may be absent.
pub(crate) trait Member: Sized {
    /// Whether members of this type are required in every request that has them.
    const REQUIRED: bool = false;

    fn read(value: Option<Json<'_>>, reader: &mut Reader) -> Result<Self, WrongType>;

    fn is_present(&self) -> bool;

    /// Writes the member's value.
    fn write(&self, out: &mut SecretBuffer);
}

/// A type that can be decoded from and encoded as one JSON value.
pub(crate) trait Value: Sized {
    fn from_json(value: Json<'_>, reader: &mut Reader) -> Result<Self, WrongType>;

    fn to_json(&self, out: &mut SecretBuffer);
}

impl<V: Value> Member for Option<V> {
    fn read(value: Option<Json<'_>>, reader: &mut Reader) -> Result<Self, WrongType> {
        value.map(|value| V::from_json(value, reader)).transpose()
    }

    fn is_present(&self) -> bool {
        self.is_some()
    }

    fn write(&self, out: &mut SecretBuffer) {
        if let Some(value) = self {
            value.to_json(out);
        }
    }
}

/// Implements [`Member`] for types that are required in a request and always written in a response.
macro_rules! always_meaningful {
    ($($type:ty),+) => {
        $(impl Member for $type {
            const REQUIRED: bool = true;

            fn read(value: Option<Json<'_>>, reader: &mut Reader) -> Result<Self, WrongType> {
                value.map_or_else(|| Ok(Self::default()), |value| Self::from_json(value, reader))
            }

            fn is_present(&self) -> bool {
                true
            }

            fn write(&self, out: &mut SecretBuffer) {
                self.to_json(out);
            }
        })+
    };
}

always_meaningful!(String, Vec<u8>, bool, i32);

/// Implements [`Member`] for collections, which count as absent when they are empty.
macro_rules! absent_when_empty {
    ($(<$parameter:ident> $type:ty),+) => {
        $(impl<$parameter: Value> Member for $type {
            fn read(value: Option<Json<'_>>, reader: &mut Reader) -> Result<Self, WrongType> {
                value.map_or_else(|| Ok(Self::new()), |value| Self::from_json(value, reader))
            }

            fn is_present(&self) -> bool {
                !self.is_empty()
            }

            fn write(&self, out: &mut SecretBuffer) {
                self.to_json(out);
            }
        })+
    };
}

absent_when_empty!(<V> Vec<V>, <V> BTreeMap<String, V>);

impl Value for String {
    fn from_json(value: Json<'_>, _: &mut Reader) -> Result<Self, WrongType> {
        match value {
            Json::Text(text) => Ok(text.into_owned()),
            other => wrong_type(&other, "a String"),
        }
    }

    fn to_json(&self, out: &mut SecretBuffer) {
        write_text(self, out);
    }
}

impl Value for Vec<u8> {
    fn from_json(value: Json<'_>, _: &mut Reader) -> Result<Self, WrongType> {
        match value {
            Json::Text(text) => BASE64
                .decode(text.as_bytes())
                .map_err(|_| WrongType("A blob is not valid base64.".to_owned())),
            other => wrong_type(&other, "a Blob"),
        }
    }

    fn to_json(&self, out: &mut SecretBuffer) {
        out.append(b"\"");
        // Encode in place, because an intermediate String would be another copy of the plaintext.
        let length = self.len().div_ceil(3) * 4;
        let written = BASE64.encode_slice(self, out.append_zeros(length));
        debug_assert_eq!(written, Ok(length));
        out.append(b"\"");
    }
}

impl Value for bool {
    fn from_json(value: Json<'_>, _: &mut Reader) -> Result<Self, WrongType> {
        match value {
            Json::Bool(value) => Ok(value),
            other => wrong_type(&other, "a Boolean"),
        }
    }

    fn to_json(&self, out: &mut SecretBuffer) {
        out.append(if *self { b"true" } else { b"false" });
    }
}

impl Value for i32 {
    fn from_json(value: Json<'_>, _: &mut Reader) -> Result<Self, WrongType> {
        match value {
            Json::Integer(number) => Self::try_from(number)
                .map_err(|_| WrongType("NUMBER_VALUE can not be converted to an Integer".to_owned())),
            other => wrong_type(&other, "an Integer"),
        }
    }

    fn to_json(&self, out: &mut SecretBuffer) {
        out.append(self.to_string().as_bytes());
    }
}

impl Value for Timestamp {
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation)]
    fn from_json(value: Json<'_>, _: &mut Reader) -> Result<Self, WrongType> {
        let seconds = match value {
            Json::Integer(seconds) => seconds as f64,
            Json::Float(seconds) => seconds,
            other => return wrong_type(&other, "a Timestamp"),
        };
        if !(SECONDS_MIN..=SECONDS_MAX).contains(&seconds) {
            return wrong_type(&Json::Float(seconds), "a Timestamp");
        }
        let milliseconds = (seconds * 1_000.0).round() as i64;
        Ok(Self {
            seconds: milliseconds.div_euclid(1_000),
            nanos: (milliseconds.rem_euclid(1_000) * 1_000_000) as i32,
        })
    }

    fn to_json(&self, out: &mut SecretBuffer) {
        let milliseconds = self
            .seconds
            .saturating_mul(1_000)
            .saturating_add(i64::from(self.nanos / 1_000_000));
        let sign = if milliseconds < 0 { "-" } else { "" };
        let seconds = milliseconds.unsigned_abs() / 1_000;
        let rest = milliseconds.unsigned_abs() % 1_000;
        out.append(format!("{sign}{seconds}.{rest:03}").as_bytes());
    }
}

impl<V: Value> Value for Vec<V> {
    fn from_json(value: Json<'_>, reader: &mut Reader) -> Result<Self, WrongType> {
        match value {
            Json::List(elements) => elements
                .into_iter()
                .enumerate()
                .map(|(position, element)| reader.element(position, element))
                .collect(),
            other => wrong_type(&other, "a List"),
        }
    }

    fn to_json(&self, out: &mut SecretBuffer) {
        out.append(b"[");
        for (position, element) in self.iter().enumerate() {
            if position > 0 {
                out.append(b",");
            }
            element.to_json(out);
        }
        out.append(b"]");
    }
}

impl<V: Value> Value for BTreeMap<String, V> {
    fn from_json(value: Json<'_>, reader: &mut Reader) -> Result<Self, WrongType> {
        match value {
            Json::Object(Members(entries)) => entries
                .into_iter()
                .map(|(name, value)| Ok((Cow::into_owned(name), V::from_json(value, reader)?)))
                .collect(),
            other => wrong_type(&other, "a Map"),
        }
    }

    fn to_json(&self, out: &mut SecretBuffer) {
        out.append(b"{");
        for (position, (name, value)) in self.iter().enumerate() {
            if position > 0 {
                out.append(b",");
            }
            write_text(name, out);
            out.append(b":");
            value.to_json(out);
        }
        out.append(b"}");
    }
}

impl<S: Shape> Value for S {
    fn from_json(value: Json<'_>, reader: &mut Reader) -> Result<Self, WrongType> {
        match value {
            Json::Object(mut members) => S::read_members(&mut members, reader),
            other => wrong_type(&other, "a Structure"),
        }
    }

    fn to_json(&self, out: &mut SecretBuffer) {
        let mut writer = ObjectWriter::begin(out);
        self.write_members(&mut writer);
        writer.end();
    }
}

/// Writes a JSON string, with quotes and escapes.
pub(super) fn write_text(text: &str, out: &mut SecretBuffer) {
    // Most strings are ids and names without escapes. Unlike `any`, a fold is vectorized.
    let needs_escape = |byte| (byte < b' ') | (byte == b'"') | (byte == b'\\');
    if !text.bytes().fold(false, |found, byte| found | needs_escape(byte)) {
        out.append(b"\"");
        out.append(text.as_bytes());
        out.append(b"\"");
        return;
    }
    // Serializing a string to memory cannot fail.
    let written = serde_json::to_writer(out, text);
    debug_assert!(written.is_ok());
}
