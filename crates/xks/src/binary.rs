//! Binary members of messages, which JSON carries as standard Base64.

use std::fmt;
use std::ops::Deref;

use base64ct::{Base64, Encoding};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use zeroize::Zeroizing;

/// Bytes that may be a plaintext: they are zeroized on drop, and `Debug` shows only their length.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Binary(pub Zeroizing<Vec<u8>>);

impl Deref for Binary {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for Binary {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Zeroizing::new(bytes))
    }
}

impl From<&[u8]> for Binary {
    fn from(bytes: &[u8]) -> Self {
        bytes.to_vec().into()
    }
}

impl fmt::Debug for Binary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "<{} bytes>", self.len())
    }
}

impl Serialize for Binary {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&Zeroizing::new(Base64::encode_string(self)))
    }
}

impl<'de> Deserialize<'de> for Binary {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(Base64Visitor)
    }
}

struct Base64Visitor;

impl de::Visitor<'_> for Base64Visitor {
    type Value = Binary;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a Base64 string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Binary, E> {
        let mut bytes = Zeroizing::new(vec![0; text.len()]);
        let length = Base64::decode(text, &mut bytes)
            .map_err(|_| E::custom("invalid Base64"))?
            .len();
        bytes.truncate(length);
        Ok(Binary(bytes))
    }
}
