//! The bytes under which a row is held: they sort as [`RowKey`] does, so that an image read in byte order is in the
//! order of a snapshot.

use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::peer_blocks::BlockTag;
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, IamId, ImportTokenId, MaterialId, Principal, RegionName,
};
use kms_domain::{RowKey, every_row_kind};

/// The number of the one row about the region itself.
const REGION: u8 = 1;

macro_rules! row_key {
    ($($(#[$doc:meta])* $number:literal $kind:ident($($part:ident: $type:ty),+) $($value:ident)::+ in $rows:ident wraps [$($wrapped:ident)?];)+) => {
        /// The bytes under which a row is held: the number of its kind, and the parts of its name. Equal keys have equal
        /// bytes, and bytes compare as the keys do. Never decoded: a row says its own key.
        pub fn encode_row_key(key: &RowKey) -> Vec<u8> {
            let mut bytes = Vec::with_capacity(80);
            match key {
                RowKey::Region => bytes.push(REGION),
                $(RowKey::$kind($($part),+) => {
                    bytes.push($number);
                    $($part.push_to(&mut bytes);)+
                })+
            }
            bytes
        }
    };
}

every_row_kind!(row_key);

/// A part of a row's name, as bytes that sort as it does.
trait Part {
    fn push_to(&self, bytes: &mut Vec<u8>);
}

/// Ids of wrapping keys and HPKE keys.
impl Part for u64 {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.to_be_bytes());
    }
}

impl Part for BlockTag {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self);
    }
}

impl Part for MaterialId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.0);
    }
}

impl Part for ImportTokenId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.0);
    }
}

impl Part for AccountId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.digits());
    }
}

impl Part for AccessKeyId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.as_str().as_bytes());
    }
}

impl Part for IamId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.as_str().as_bytes());
    }
}

impl Part for GrantId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.0);
    }
}

impl Part for KeyName {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        self.account.push_to(bytes);
        bytes.push(match self.key_id.kind {
            KeyIdKind::Uuid => 0,
            KeyIdKind::MultiRegion => 1,
        });
        bytes.extend_from_slice(&self.key_id.bytes);
    }
}

/// A key begins with a digit of its account; what tells the other kinds sorts behind all digits.
impl Part for RecordId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Key(name) => name.push_to(bytes),
            Self::Identity(id) => id.push_to(bytes),
        }
    }
}

impl Part for IdentityId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Account(id) => {
                bytes.push(b'a');
                id.push_to(bytes);
            }
            Self::AccessKey(id) => {
                bytes.push(b'k');
                id.push_to(bytes);
            }
            Self::IamResource(id) => {
                bytes.push(b'r');
                id.push_to(bytes);
            }
        }
    }
}

/// Text, ended so that a shorter text sorts before every longer one that begins with it. A zero byte inside is
/// escaped, or it would look like the end.
impl Part for str {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        for byte in self.bytes() {
            bytes.push(byte);
            if byte == 0 {
                bytes.push(0xff);
            }
        }
        bytes.extend_from_slice(&[0, 1]);
    }
}

impl Part for RegionName {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        self.as_str().push_to(bytes);
    }
}

impl Part for AliasName {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        self.as_str().push_to(bytes);
    }
}

impl Part for Principal {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        self.account().push_to(bytes);
        self.arn().push_to(bytes);
    }
}
