//! The traits and macros that convert between domain values and protobuf messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use kms_domain::Operation;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::model::protocol_text::StoredReason;
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, GrantOperation, IamId, ImportTokenId, Incarnation, Malformed,
    MaterialId, Principal, RegionMap, RegionName, RegionSet, Timestamp,
};
use kms_domain::vocabulary::{
    ConnectionErrorCode, ConnectionState, KeyStoreException, KeyStoreId, KmipObjectType, KmipScope, KmipState,
};
use prost::Message;

use super::DecodeError;

/// Converts a domain value to and from its protobuf form. Decoding never panics; `name` identifies the field
/// in errors.
pub(super) trait Wire: Sized {
    /// The protobuf form: a message, number, string or bytes.
    type Message;
    /// The type of a required field with this value. For a nested message it is an `Option`, because prost
    /// makes all of those optional.
    type Required;

    fn to_message(&self) -> Self::Message;

    fn from_message(message: Self::Message, name: &'static str) -> Result<Self, DecodeError>;

    fn to_required(&self) -> Self::Required;

    fn from_required(field: Self::Required, name: &'static str) -> Result<Self, DecodeError>;
}

/// Completes a [`Wire`] implementation for a value that is encoded as a message.
macro_rules! message_in_message {
    () => {
        type Required = Option<Self::Message>;

        fn to_required(&self) -> Self::Required {
            Some(self.to_message())
        }

        fn from_required(field: Self::Required, name: &'static str) -> Result<Self, DecodeError> {
            Self::from_message(field.ok_or(DecodeError::Missing(name))?, name)
        }
    };
}

/// Completes a [`Wire`] implementation for a value that is encoded as a number, string or bytes.
macro_rules! scalar_in_message {
    () => {
        type Required = Self::Message;

        fn to_required(&self) -> Self::Required {
            self.to_message()
        }

        fn from_required(field: Self::Required, name: &'static str) -> Result<Self, DecodeError> {
            Self::from_message(field, name)
        }
    };
}

/// Implements [`Wire`] for structs whose fields correspond to those of their messages. The first list has the
/// fields with the same name in both, and `renamed` has the others as `struct_field => message_field`. A
/// function after `written by` post-processes the encoded message, and one after `read by` the decoded value.
macro_rules! messages {
    ($(
        $value:ty => $message:ident { $($field:ident),+ $(,)? }
        $(renamed { $($struct_field:ident => $message_field:ident),+ })?
        $(written by $written:ident)? $(read by $read:ident)?;
    )+) => {$(
        impl Wire for $value {
            type Message = pb::$message;
            message_in_message!();

            fn to_message(&self) -> pb::$message {
                let message = pb::$message {
                    $($field: Field::to_field(&self.$field),)+
                    $($($message_field: Field::to_field(&self.$struct_field),)+)?
                };
                $(let message = $written(message);)?
                message
            }

            fn from_message(message: pb::$message, _: &'static str) -> Result<Self, DecodeError> {
                let value = Self {
                    $($field: Field::from_field(
                        message.$field,
                        concat!(stringify!($field), " of ", stringify!($message)),
                    )?,)+
                    $($($struct_field: Field::from_field(
                        message.$message_field,
                        concat!(stringify!($message_field), " of ", stringify!($message)),
                    )?,)+)?
                };
                $(let value = $read(value)?;)?
                Ok(value)
            }
        }
    )+};
}

/// Implements [`Wire`] for enums whose variants have the same names as those of their protobuf enums.
macro_rules! numbers {
    ($($value:ident { $($variant:ident),+ $(,)? })+) => {$(
        impl Wire for $value {
            type Message = i32;
            scalar_in_message!();

            fn to_message(&self) -> i32 {
                i32::from(match self { $(Self::$variant => pb::$value::$variant),+ })
            }

            fn from_message(number: i32, name: &'static str) -> Result<Self, DecodeError> {
                match pb::$value::try_from(number) {
                    $(Ok(pb::$value::$variant) => Ok(Self::$variant),)+
                    Ok(pb::$value::Unspecified) | Err(_) => Err(DecodeError::UnknownNumber { field: name, number }),
                }
            }
        }
    )+};
}

pub(super) use {message_in_message, messages, numbers, scalar_in_message};

/// Implements [`Wire`] for types that protobuf supports directly.
macro_rules! plain {
    ($($value:ty),+) => {$(
        impl Wire for $value {
            type Message = Self;
            scalar_in_message!();

            fn to_message(&self) -> Self {
                self.clone()
            }

            fn from_message(message: Self, _: &'static str) -> Result<Self, DecodeError> {
                Ok(message)
            }
        }
    )+};
}

plain!(bool, u32, u64, String);

/// Implements [`Wire`] for types that are encoded as strings.
macro_rules! texts {
    ($($value:ty),+) => {$(
        impl Wire for $value {
            type Message = String;
            scalar_in_message!();

            fn to_message(&self) -> String {
                self.to_string()
            }

            fn from_message(text: String, name: &'static str) -> Result<Self, DecodeError> {
                parsed(&text, name)
            }
        }
    )+};
}

texts!(
    AccessKeyId,
    AccountId,
    AliasName,
    ConnectionErrorCode,
    ConnectionState,
    GrantOperation,
    IamId,
    KeyStoreException,
    KeyStoreId,
    KmipObjectType,
    KmipScope,
    KmipState,
    Operation,
    Principal,
    RegionName,
    Setting
);

fn parsed<T: FromStr<Err = Malformed> + Display>(text: &str, field: &'static str) -> Result<T, DecodeError> {
    text.parse()
        .map_err(|malformed| DecodeError::Malformed { field, malformed })
}

impl Wire for StoredReason {
    type Message = String;
    scalar_in_message!();

    fn to_message(&self) -> String {
        self.as_str().to_owned()
    }

    fn from_message(text: String, _: &'static str) -> Result<Self, DecodeError> {
        Ok(Self::from_decoded(text))
    }
}

impl Wire for Arc<str> {
    type Message = String;
    scalar_in_message!();

    fn to_message(&self) -> String {
        String::from(&**self)
    }

    fn from_message(text: String, _: &'static str) -> Result<Self, DecodeError> {
        Ok(text.into())
    }
}

impl Wire for PolicyText {
    type Message = String;
    scalar_in_message!();

    fn to_message(&self) -> String {
        self.to_string()
    }

    fn from_message(text: String, _: &'static str) -> Result<Self, DecodeError> {
        Ok(text.into())
    }
}

impl Wire for Timestamp {
    type Message = u64;
    scalar_in_message!();

    fn to_message(&self) -> u64 {
        self.0
    }

    fn from_message(milliseconds: u64, _: &'static str) -> Result<Self, DecodeError> {
        Ok(Self(milliseconds))
    }
}

impl<const N: usize> Wire for [u8; N] {
    type Message = Vec<u8>;
    scalar_in_message!();

    fn to_message(&self) -> Vec<u8> {
        self.to_vec()
    }

    fn from_message(bytes: Vec<u8>, field: &'static str) -> Result<Self, DecodeError> {
        Self::try_from(bytes).map_err(|bytes| DecodeError::WrongLength {
            field,
            bytes: bytes.len(),
            bytes_expected: N,
        })
    }
}

/// Implements [`Wire`] for ids that wrap a byte array.
macro_rules! random_ids {
    ($($value:ident),+) => {$(
        impl Wire for $value {
            type Message = Vec<u8>;
            scalar_in_message!();

            fn to_message(&self) -> Vec<u8> {
                self.0.to_vec()
            }

            fn from_message(bytes: Vec<u8>, name: &'static str) -> Result<Self, DecodeError> {
                Wire::from_message(bytes, name).map(Self)
            }
        }
    )+};
}

random_ids!(GrantId, ImportTokenId, Incarnation, MaterialId);

impl Wire for Arc<[u8]> {
    type Message = Vec<u8>;
    scalar_in_message!();

    fn to_message(&self) -> Vec<u8> {
        self.to_vec()
    }

    fn from_message(bytes: Vec<u8>, _: &'static str) -> Result<Self, DecodeError> {
        Ok(Self::from(bytes))
    }
}

/// A `Box` is encoded like its content.
impl<T: Wire> Wire for Box<T> {
    type Message = T::Message;
    type Required = T::Required;

    fn to_message(&self) -> T::Message {
        T::to_message(self)
    }

    fn from_message(message: T::Message, name: &'static str) -> Result<Self, DecodeError> {
        T::from_message(message, name).map(Self::new)
    }

    fn to_required(&self) -> T::Required {
        T::to_required(self)
    }

    fn from_required(field: T::Required, name: &'static str) -> Result<Self, DecodeError> {
        T::from_required(field, name).map(Self::new)
    }
}

/// Converts a struct field to and from a required, optional or repeated protobuf field.
pub(super) trait Field: Sized {
    /// The type of the protobuf field.
    type Message;

    fn to_field(&self) -> Self::Message;

    fn from_field(field: Self::Message, name: &'static str) -> Result<Self, DecodeError>;
}

impl<T: Wire> Field for T {
    type Message = T::Required;

    fn to_field(&self) -> T::Required {
        self.to_required()
    }

    fn from_field(field: T::Required, name: &'static str) -> Result<Self, DecodeError> {
        T::from_required(field, name)
    }
}

impl<T: Wire> Field for Option<T> {
    type Message = Option<T::Message>;

    fn to_field(&self) -> Self::Message {
        self.as_ref().map(T::to_message)
    }

    fn from_field(field: Self::Message, name: &'static str) -> Result<Self, DecodeError> {
        field.map(|message| T::from_message(message, name)).transpose()
    }
}

impl<T: Wire> Field for Vec<T> {
    type Message = Vec<T::Message>;

    fn to_field(&self) -> Self::Message {
        self.iter().map(T::to_message).collect()
    }

    fn from_field(field: Self::Message, name: &'static str) -> Result<Self, DecodeError> {
        let values = field.into_iter();
        values.map(|message| T::from_message(message, name)).collect()
    }
}

/// A set is encoded in ascending order, so that equal sets have equal bytes.
impl<T: Wire + Ord> Field for BTreeSet<T> {
    type Message = Vec<T::Message>;

    fn to_field(&self) -> Self::Message {
        self.iter().map(T::to_message).collect()
    }

    fn from_field(field: Self::Message, name: &'static str) -> Result<Self, DecodeError> {
        let mut set = Self::new();
        for message in field {
            let value = T::from_message(message, name)?;
            if set.last().is_some_and(|last| *last >= value) {
                return Err(DecodeError::NotAscending(name));
            }
            set.insert(value);
        }
        Ok(set)
    }
}

/// A map is encoded in ascending key order, so that equal maps have equal bytes.
impl<K: Ord + Clone, V: Clone> Field for BTreeMap<K, V>
where
    (K, V): Wire,
{
    type Message = Vec<<(K, V) as Wire>::Message>;

    fn to_field(&self) -> Self::Message {
        let entries = self.iter();
        entries
            .map(|(key, value)| (key.clone(), value.clone()).to_message())
            .collect()
    }

    fn from_field(field: Self::Message, name: &'static str) -> Result<Self, DecodeError> {
        let mut map = Self::new();
        for message in field {
            let (key, value) = <(K, V)>::from_message(message, name)?;
            if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return Err(DecodeError::NotAscending(name));
            }
            map.insert(key, value);
        }
        Ok(map)
    }
}

/// A [`RegionSet`] is encoded like a `BTreeSet`.
impl Field for RegionSet {
    type Message = Vec<String>;

    fn to_field(&self) -> Self::Message {
        self.iter().map(RegionName::to_message).collect()
    }

    fn from_field(field: Self::Message, name: &'static str) -> Result<Self, DecodeError> {
        BTreeSet::<RegionName>::from_field(field, name).map(Self::from_iter)
    }
}

/// A [`RegionMap`] is encoded like a `BTreeMap`.
impl<V: Clone> Field for RegionMap<V>
where
    (RegionName, V): Wire,
{
    type Message = Vec<<(RegionName, V) as Wire>::Message>;

    fn to_field(&self) -> Self::Message {
        let entries = self.iter();
        entries
            .map(|(region, value)| (region.clone(), value.clone()).to_message())
            .collect()
    }

    fn from_field(field: Self::Message, name: &'static str) -> Result<Self, DecodeError> {
        Ok(BTreeMap::<RegionName, V>::from_field(field, name)?
            .into_iter()
            .collect())
    }
}

/// Checks the length of `bytes` and parses them. The caller must also call [`check_canonical`].
pub(super) fn message_from<M: Message + Default>(bytes: &[u8], bytes_max: usize) -> Result<M, DecodeError> {
    if bytes.len() > bytes_max {
        return Err(DecodeError::TooLong {
            bytes: bytes.len(),
            bytes_max,
        });
    }
    M::decode(bytes).map_err(|error| DecodeError::NotProtobuf(error.to_string()))
}

/// Checks that `message` encodes back to exactly `bytes`. Silently dropping an unknown field would make the
/// nodes' states diverge. This is separate from [`message_from`], so that an unknown command can be
/// distinguished from other unknown fields.
pub(super) fn check_canonical(message: &impl Message, bytes: &[u8]) -> Result<(), DecodeError> {
    if message.encode_to_vec() == bytes {
        Ok(())
    } else {
        Err(DecodeError::NotCanonical)
    }
}

/// Combines [`message_from`] and [`check_canonical`]. Used for everything except log entries.
pub(super) fn canonical_message_from<M: Message + Default>(
    bytes: &[u8],
    bytes_max: usize,
) -> Result<M, DecodeError> {
    let message = message_from::<M>(bytes, bytes_max)?;
    check_canonical(&message, bytes)?;
    Ok(message)
}
