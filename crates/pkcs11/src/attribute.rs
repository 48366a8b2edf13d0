//! The attributes of the token's objects: their types, their encoding, and the templates that search for
//! them.

use std::collections::BTreeMap;
use std::ffi::c_ulong;

use crate::Error;
use crate::request::Wanted;
use crate::wire::{Reader, Writer};

/// The values of `CKA_CLASS`.
pub(crate) mod class {
    pub(crate) const CERTIFICATE: u64 = 1;
    pub(crate) const PUBLIC_KEY: u64 = 2;
    pub(crate) const PRIVATE_KEY: u64 = 3;
}

/// The attributes that are templates: `CKA_WRAP_TEMPLATE`, `CKA_UNWRAP_TEMPLATE` and `CKA_DERIVE_TEMPLATE`.
pub(crate) fn is_template(kind: u32) -> bool {
    (0x4000_0211..=0x4000_0213).contains(&kind)
}

/// The attributes that would reveal a private key: `CKA_VALUE`, and `CKA_PRIVATE_EXPONENT` to
/// `CKA_COEFFICIENT`.
fn is_secret(kind: u32) -> bool {
    matches!(kind, 0x11 | 0x123..=0x128)
}

const CKR_ATTRIBUTE_SENSITIVE: u64 = 0x11;
const CKR_ATTRIBUTE_TYPE_INVALID: u64 = 0x12;
const CKR_BUFFER_TOO_SMALL: u64 = 0x150;

/// The value of an attribute. The encoding does not name its type, which both sides derive from the
/// attribute.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Value {
    Flag(bool),
    Number(u64),
    Bytes(Vec<u8>),
}

impl Value {
    fn read_flag(input: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self::Flag(input.byte()? != 0))
    }

    fn read_number(input: &mut Reader<'_>) -> Result<Self, Error> {
        input.ulong().map(Self::Number)
    }

    fn read_bytes(input: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self::Bytes(input.bytes()?.to_vec()))
    }

    /// The value's size in the program's memory.
    fn size(&self) -> usize {
        match self {
            Self::Flag(_) => 1,
            Self::Number(_) => size_of::<c_ulong>(),
            Self::Bytes(bytes) => bytes.len(),
        }
    }

    fn write(&self, output: Writer) -> Writer {
        match self {
            Self::Flag(flag) => output.byte(u8::from(*flag)),
            Self::Number(number) => output.ulongs(&[*number]),
            Self::Bytes(bytes) => output.bytes(bytes),
        }
    }
}

/// Declares each attribute's number together with its type, so that every attribute of an object can be
/// searched for.
macro_rules! attributes {
    ($($name:ident = $number:literal, $read:ident;)+) => {
        $(pub(crate) const $name: u32 = $number;)+

        /// Reads the value of an attribute, unless no object has that attribute.
        fn read_value(kind: u32, input: &mut Reader<'_>) -> Result<Option<Value>, Error> {
            match kind {
                $($name => Value::$read(input).map(Some),)+
                _ => Ok(None),
            }
        }
    };
}

attributes! {
    CLASS = 0x000, read_number;
    TOKEN = 0x001, read_flag;
    PRIVATE = 0x002, read_flag;
    LABEL = 0x003, read_bytes;
    VALUE = 0x011, read_bytes;
    CERTIFICATE_TYPE = 0x080, read_number;
    ISSUER = 0x081, read_bytes;
    SERIAL_NUMBER = 0x082, read_bytes;
    TRUSTED = 0x086, read_flag;
    CERTIFICATE_CATEGORY = 0x087, read_number;
    KEY_TYPE = 0x100, read_number;
    SUBJECT = 0x101, read_bytes;
    ID = 0x102, read_bytes;
    SENSITIVE = 0x103, read_flag;
    ENCRYPT = 0x104, read_flag;
    DECRYPT = 0x105, read_flag;
    WRAP = 0x106, read_flag;
    UNWRAP = 0x107, read_flag;
    SIGN = 0x108, read_flag;
    SIGN_RECOVER = 0x109, read_flag;
    VERIFY = 0x10a, read_flag;
    VERIFY_RECOVER = 0x10b, read_flag;
    DERIVE = 0x10c, read_flag;
    MODULUS = 0x120, read_bytes;
    MODULUS_BITS = 0x121, read_number;
    PUBLIC_EXPONENT = 0x122, read_bytes;
    PUBLIC_KEY_INFO = 0x129, read_bytes;
    EXTRACTABLE = 0x162, read_flag;
    LOCAL = 0x163, read_flag;
    NEVER_EXTRACTABLE = 0x164, read_flag;
    ALWAYS_SENSITIVE = 0x165, read_flag;
    MODIFIABLE = 0x170, read_flag;
    COPYABLE = 0x171, read_flag;
    EC_PARAMS = 0x180, read_bytes;
    EC_POINT = 0x181, read_bytes;
    ALWAYS_AUTHENTICATE = 0x202, read_flag;
}

/// A key or a certificate.
#[derive(Clone, Default)]
pub(crate) struct Object(BTreeMap<u32, Value>);

impl Object {
    pub(crate) fn flags(mut self, kinds: &[u32], flag: bool) -> Self {
        self.0.extend(kinds.iter().map(|kind| (*kind, Value::Flag(flag))));
        self
    }

    pub(crate) fn number(mut self, kind: u32, number: u64) -> Self {
        self.0.insert(kind, Value::Number(number));
        self
    }

    pub(crate) fn bytes(mut self, kind: u32, bytes: &[u8]) -> Self {
        self.0.insert(kind, Value::Bytes(bytes.to_vec()));
        self
    }

    /// Returns the results of `C_GetAttributeValue`. A call that fails for one attribute still returns the
    /// others.
    pub(crate) fn read(&self, wanted: &[Wanted]) -> Writer {
        let is_private_key = self.0.get(&CLASS) == Some(&Value::Number(class::PRIVATE_KEY));
        let mut output = Writer::default().length(wanted.len());
        let mut code = 0;

        for &Wanted { kind, capacity } in wanted {
            let value = match self.0.get(&kind) {
                Some(value) if capacity == 0 || capacity >= value.size() => Ok(value),
                Some(_) => Err(CKR_BUFFER_TOO_SMALL),
                None if is_private_key && is_secret(kind) => Err(CKR_ATTRIBUTE_SENSITIVE),
                None => Err(CKR_ATTRIBUTE_TYPE_INVALID),
            };
            output = match value {
                Ok(value) => value.write(output.u32(kind).byte(1).length(value.size())),
                Err(failure) => {
                    code = failure;
                    output.u32(kind).byte(0)
                }
            };
        }
        output.ulongs(&[code])
    }
}

/// The attributes that a search requires, or `None` if no object can have them all.
pub(crate) struct Template(Option<Object>);

impl Template {
    /// Decodes the last argument of a call.
    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<Self, Error> {
        let mut required = BTreeMap::new();
        for _ in 0..input.u32()? {
            let (kind, has_value) = (input.u32()?, input.byte()? != 0);
            let value = if has_value {
                let _size = input.u32()?;
                read_value(kind, input)?
            } else {
                None
            };

            match value {
                Some(value) if required.get(&kind).is_none_or(|earlier| *earlier == value) => {
                    required.insert(kind, value);
                }
                // The encoding of an unknown attribute is unknown too, but the rest no longer matters.
                _ => {
                    input.0 = &[];
                    return Ok(Self(None));
                }
            }
        }
        Ok(Self(Some(Object(required))))
    }

    pub(crate) fn requires(&self, kind: u32) -> bool {
        self.0
            .as_ref()
            .is_some_and(|required| required.0.contains_key(&kind))
    }

    pub(crate) fn matches(&self, object: &Object) -> bool {
        self.all(|kind, value| object.0.get(kind) == Some(value))
    }

    /// Whether an object may match of which only some attributes are `known`.
    pub(crate) fn may_match(&self, known: &Object) -> bool {
        self.all(|kind, value| known.0.get(kind).is_none_or(|actual| actual == value))
    }

    fn all(&self, holds: impl Fn(&u32, &Value) -> bool) -> bool {
        self.0
            .as_ref()
            .is_some_and(|required| required.0.iter().all(|(kind, value)| holds(kind, value)))
    }
}
