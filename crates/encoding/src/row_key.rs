//! The encoding of row keys. It preserves the order of [`RowKey`], so reading the image in byte order yields
//! the rows in snapshot order.

use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::parcels::ChangeKind;
use kms_domain::model::peer_blocks::BlockTag;
use kms_domain::vocabulary::KeyStoreId;
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, IamId, ImportTokenId, MaterialId, Principal, RegionName,
};
use kms_domain::{RowKey, every_row_kind};

/// The kind number of the region's own row.
const REGION: u8 = 1;

macro_rules! row_key {
    ($($(#[$doc:meta])* $number:literal $kind:ident($($part:ident: $type:ty),+) $($value:ident)::+ in $rows:ident wraps [$($wrapped:ident)?];)+) => {
        /// Encodes a row key as the number of its kind followed by its fields. The bytes compare in the same
        /// order as the keys. There is no decoder, because each row contains its own key.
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

/// A field of a row key, with an order-preserving encoding.
trait Part {
    fn push_to(&self, bytes: &mut Vec<u8>);
}

/// The ids of wrapping keys and HPKE keys, and the numbers of resolutions.
impl Part for u64 {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.to_be_bytes());
    }
}

impl Part for ChangeKind {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        bytes.push(*self as u8);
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

impl Part for KeyStoreId {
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

/// A key name begins with a digit of its account id, an identity with a letter up to `r`, and grants with later
/// letters. The bytes therefore sort like the records.
impl Part for RecordId {
    fn push_to(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Key(name) => name.push_to(bytes),
            Self::Identity(id) => id.push_to(bytes),
            Self::EndedGrants(key, first) => {
                bytes.push(b's');
                key.push_to(bytes);
                first.push_to(bytes);
            }
            Self::Grant(key, id) => {
                bytes.push(b't');
                key.push_to(bytes);
                id.push_to(bytes);
            }
            Self::RemainingGrants(key, first) => {
                bytes.push(b'u');
                key.push_to(bytes);
                first.push_to(bytes);
            }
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

/// A string ends with a terminator, so that it sorts before any longer string that begins with it. Zero bytes
/// are escaped to distinguish them from the terminator.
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
