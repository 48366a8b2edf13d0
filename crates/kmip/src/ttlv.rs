//! The tag-type-length-value encoding (KMIP 1.4, section 9.1).

use crate::tag::Tag;
use crate::{Failure, Reason};
use std::fmt;
use zeroize::Zeroizing;

/// The size of an item's tag, type and length. Values are padded to a multiple of the same size.
pub const HEADER_BYTES: usize = 8;

/// The most structures that may be nested.
pub const DEPTH_MAX: usize = 8;

/// A field and its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// Identifies the field.
    pub tag: Tag,
    /// The field's value.
    pub value: Value,
}

/// The value of an item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// A sequence of items.
    Structure(Vec<Item>),
    /// A 32-bit number or bit mask.
    Integer(i32),
    /// A 64-bit number.
    LongInteger(i64),
    /// A big-endian number of any size.
    BigInteger(Bytes),
    /// One of a list of constants.
    Enumeration(u32),
    /// True or false.
    Boolean(bool),
    /// UTF-8 text.
    Text(String),
    /// A byte string.
    Bytes(Bytes),
    /// Seconds since 1970.
    DateTime(i64),
    /// A duration in seconds.
    Interval(u32),
}

/// Bytes that may be secret. They are zeroized on drop, and `Debug` shows only their length.
#[derive(Clone, PartialEq, Eq)]
pub struct Bytes(Zeroizing<Vec<u8>>);

impl From<&[u8]> for Bytes {
    fn from(bytes: &[u8]) -> Self {
        Self(Zeroizing::new(bytes.to_vec()))
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Tag {
    /// Returns an item with this tag.
    pub const fn with(self, value: Value) -> Item {
        Item { tag: self, value }
    }

    /// Returns a Structure with this tag.
    pub fn structure(self, items: impl IntoIterator<Item = Item>) -> Item {
        self.with(Value::Structure(items.into_iter().collect()))
    }

    /// Returns an Integer with this tag.
    pub const fn integer(self, number: i32) -> Item {
        self.with(Value::Integer(number))
    }

    /// Returns an Enumeration with this tag.
    pub const fn enumeration(self, code: u32) -> Item {
        self.with(Value::Enumeration(code))
    }

    /// Returns a Text String with this tag.
    pub fn text(self, text: impl Into<String>) -> Item {
        self.with(Value::Text(text.into()))
    }

    /// Returns a Byte String with this tag.
    pub fn bytes(self, bytes: &[u8]) -> Item {
        self.with(Value::Bytes(bytes.into()))
    }
}

macro_rules! accessors {
    ($($method:ident -> $type:ty, $name:literal: $pattern:pat => $value:expr;)+) => {$(
        #[doc = concat!("Returns the value, or fails unless it is ", $name, ".")]
        pub fn $method(&self) -> Result<$type, Failure> {
            match &self.value {
                $pattern => Ok($value),
                _ => Err(Reason::InvalidField.because(format!("{:?} must be {}", self.tag, $name))),
            }
        }
    )+};
}

impl Item {
    accessors! {
        fields -> &[Self], "a Structure": Value::Structure(items) => items;
        integer -> i32, "an Integer": Value::Integer(number) => *number;
        count -> u32, "an Integer of at least 0": Value::Integer(number @ 0..) => number.unsigned_abs();
        enumeration -> u32, "an Enumeration": Value::Enumeration(code) => *code;
        boolean -> bool, "a Boolean": Value::Boolean(truth) => *truth;
        text -> &str, "a Text String": Value::Text(text) => text;
        bytes -> &[u8], "a Byte String": Value::Bytes(bytes) => &bytes.0;
        interval -> u32, "an Interval": Value::Interval(seconds) => *seconds;
        seconds -> u64, "a Date-Time from 1970 on": Value::DateTime(seconds @ 0..) => seconds.unsigned_abs();
    }

    /// The fields of this structure that have `tag`.
    pub fn all(&self, tag: Tag) -> impl Iterator<Item = &Self> {
        self.fields()
            .unwrap_or_default()
            .iter()
            .filter(move |item| item.tag == tag)
    }

    /// Reads a field that may occur once.
    pub fn optional<'a, T>(
        &'a self,
        tag: Tag,
        read: impl FnOnce(&'a Self) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        let mut found = self.all(tag);
        let first = found.next();
        if found.next().is_some() {
            return Err(Reason::InvalidField.because(format!("{:?} has more than one {tag:?}", self.tag)));
        }
        first.map(read).transpose()
    }

    /// Returns a field that must occur once.
    pub fn field(&self, tag: Tag) -> Result<&Self, Failure> {
        self.optional(tag, Ok)?
            .ok_or_else(|| Reason::MissingData.because(format!("{:?} has no {tag:?}", self.tag)))
    }

    /// Fails if this structure has any other field, which would silently have no effect.
    pub(crate) fn allow_only(&self, tags: &[Tag]) -> Result<(), Failure> {
        match self.fields()?.iter().find(|item| !tags.contains(&item.tag)) {
            Some(other) => Err(Reason::FeatureNotSupported
                .because(format!("{:?} is not supported in this {:?}", other.tag, self.tag))),
            None => Ok(()),
        }
    }

    /// Decodes exactly one item. Memory use is proportional to the input, whatever lengths it claims.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, Failure> {
        let item = take_item(&mut bytes, DEPTH_MAX)?;
        if !bytes.is_empty() {
            return Err(Reason::InvalidMessage.because("bytes follow the end of the message"));
        }
        Ok(item)
    }

    /// Encodes the item into a buffer that is never reallocated, so no copy of a secret stays behind.
    pub fn encode(&self) -> Zeroizing<Vec<u8>> {
        let mut output = Zeroizing::new(Vec::with_capacity(self.encoded_len()));
        self.append_to(&mut output);
        output
    }

    /// The size of the encoding, in bytes.
    pub fn encoded_len(&self) -> usize {
        HEADER_BYTES + self.type_and_length().1.next_multiple_of(HEADER_BYTES)
    }

    fn type_and_length(&self) -> (u8, usize) {
        match &self.value {
            Value::Structure(items) => (1, items.iter().map(Self::encoded_len).sum()),
            Value::Integer(_) => (2, 4),
            Value::LongInteger(_) => (3, 8),
            Value::BigInteger(bytes) => (4, bytes.0.len()),
            Value::Enumeration(_) => (5, 4),
            Value::Boolean(_) => (6, 8),
            Value::Text(text) => (7, text.len()),
            Value::Bytes(bytes) => (8, bytes.0.len()),
            Value::DateTime(_) => (9, 8),
            Value::Interval(_) => (10, 4),
        }
    }

    fn append_to(&self, output: &mut Vec<u8>) {
        let (kind, length) = self.type_and_length();
        output.extend((self.tag.0 << 8 | u32::from(kind)).to_be_bytes());
        output.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
        match &self.value {
            Value::Structure(items) => items.iter().for_each(|item| item.append_to(output)),
            Value::Integer(number) => output.extend(number.to_be_bytes()),
            Value::LongInteger(number) | Value::DateTime(number) => output.extend(number.to_be_bytes()),
            Value::Enumeration(number) | Value::Interval(number) => output.extend(number.to_be_bytes()),
            Value::Boolean(truth) => output.extend(u64::from(*truth).to_be_bytes()),
            Value::Text(text) => output.extend_from_slice(text.as_bytes()),
            Value::BigInteger(bytes) | Value::Bytes(bytes) => output.extend_from_slice(&bytes.0),
        }
        output.resize(output.len().next_multiple_of(HEADER_BYTES), 0);
    }
}

/// Splits a header into the tag, the type and the length of the value.
pub const fn parse_header(header: [u8; HEADER_BYTES]) -> (Tag, u8, usize) {
    let [high, middle, low, kind, length @ ..] = header;
    (
        Tag(u32::from_be_bytes([0, high, middle, low])),
        kind,
        u32::from_be_bytes(length) as usize,
    )
}

fn take_item(input: &mut &[u8], levels_left: usize) -> Result<Item, Failure> {
    // The messages name no tag: after a wrong length, the bytes in its place could belong to a key.
    let truncated =
        || Reason::InvalidMessage.because("an item is longer than the structure that contains it");
    let (header, rest) = input.split_first_chunk().ok_or_else(truncated)?;
    let (tag, kind, length) = parse_header(*header);
    let mut bytes = rest.get(..length).ok_or_else(truncated)?;
    *input = rest
        .get(length.next_multiple_of(HEADER_BYTES)..)
        .ok_or_else(truncated)?;

    if kind != 1 {
        let invalid = || Reason::InvalidMessage.because("an item has an invalid type, length or value");
        return Ok(tag.with(primitive(kind, bytes).ok_or_else(invalid)?));
    }

    if levels_left == 0 {
        return Err(
            Reason::InvalidMessage.because(format!("structures are nested more than {DEPTH_MAX} deep"))
        );
    }
    let mut items = Vec::new();
    while !bytes.is_empty() {
        items.push(take_item(&mut bytes, levels_left - 1)?);
    }
    Ok(tag.with(Value::Structure(items)))
}

fn primitive(kind: u8, bytes: &[u8]) -> Option<Value> {
    Some(match kind {
        2 => Value::Integer(i32::from_be_bytes(bytes.try_into().ok()?)),
        3 => Value::LongInteger(i64::from_be_bytes(bytes.try_into().ok()?)),
        4 if bytes.len().is_multiple_of(HEADER_BYTES) => Value::BigInteger(bytes.into()),
        5 => Value::Enumeration(u32::from_be_bytes(bytes.try_into().ok()?)),
        6 => match u64::from_be_bytes(bytes.try_into().ok()?) {
            number @ 0..=1 => Value::Boolean(number == 1),
            _ => return None,
        },
        7 => Value::Text(str::from_utf8(bytes).ok()?.to_owned()),
        8 => Value::Bytes(bytes.into()),
        9 => Value::DateTime(i64::from_be_bytes(bytes.try_into().ok()?)),
        10 => Value::Interval(u32::from_be_bytes(bytes.try_into().ok()?)),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tag::DATA;

    #[test]
    fn values_have_the_layout_of_the_specification() {
        let cases: [(Value, &[u8]); 6] = [
            (Value::Integer(-2), b"\x02\0\0\0\x04\xff\xff\xff\xfe\0\0\0\0"),
            (Value::Enumeration(3), b"\x05\0\0\0\x04\0\0\0\x03\0\0\0\0"),
            (Value::Boolean(true), b"\x06\0\0\0\x08\0\0\0\0\0\0\0\x01"),
            (Value::Text("key".into()), b"\x07\0\0\0\x03key\0\0\0\0\0"),
            (Value::DateTime(258), b"\x09\0\0\0\x08\0\0\0\0\0\0\x01\x02"),
            (
                Value::Structure(vec![DATA.bytes(b"")]),
                b"\x01\0\0\0\x08\x42\0\xc2\x08\0\0\0\0",
            ),
        ];
        for (value, after_tag) in cases {
            let item = DATA.with(value);
            let bytes = [b"\x42\0\xc2", after_tag].concat();
            assert_eq!(*item.encode(), bytes);
            assert_eq!(Item::decode(&bytes), Ok(item));
            assert!((0..bytes.len()).all(|length| Item::decode(&bytes[..length]).is_err()));
        }
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth| {
            (0..depth)
                .fold(DATA.integer(1), |inner, _| DATA.structure([inner]))
                .encode()
        };
        assert!(Item::decode(&nested(DEPTH_MAX)).is_ok());
        assert!(Item::decode(&nested(DEPTH_MAX + 1)).is_err());
    }

    #[test]
    fn debug_output_hides_byte_strings() {
        assert_eq!(format!("{:?}", DATA.bytes(b"secret").value), "Bytes(6 bytes)");
    }
}
