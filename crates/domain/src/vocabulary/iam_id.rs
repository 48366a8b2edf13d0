//! The unique ids of users, groups, roles, managed policies and OIDC providers.

use super::base32::{BASE32, PREFIX_CHARS, impl_base32_id, parse_id};
use super::{AccessKeyId, Malformed, malformed};
use std::cmp::Ordering;
use std::str::FromStr;

/// A unique id in AWS IAM's format: a four-letter type prefix and 17 characters from `A-Z` and `2-7`. Ids are
/// never reused, so a resource that is re-created under an old name inherits no permissions.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct IamId([u8; IamId::CHARS]);

impl Ord for IamId {
    /// Compares the bytes. Authorizing a request looks up dozens of ids, and comparing the first eight bytes
    /// as an integer nearly always avoids a call to `memcmp`.
    fn cmp(&self, other: &Self) -> Ordering {
        let head = |id: &Self| id.0.first_chunk().copied().map(u64::from_be_bytes);
        head(self).cmp(&head(other)).then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for IamId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The kind of an IAM resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IamKind {
    /// `AIDA…`
    User,
    /// `AGPA…`
    Group,
    /// `AROA…`
    Role,
    /// `ANPA…`
    Policy,
    /// `AOIP…`. This prefix is internal: AWS IAM identifies providers only by ARN.
    Provider,
}

impl IamKind {
    /// Every kind.
    pub const ALL: &[Self] = &[Self::User, Self::Group, Self::Role, Self::Policy, Self::Provider];

    /// The name of the kind in ARNs and messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
            Self::Policy => "policy",
            Self::Provider => "oidc-provider",
        }
    }

    const fn prefix(self) -> &'static [u8; PREFIX_CHARS] {
        match self {
            Self::User => b"AIDA",
            Self::Group => b"AGPA",
            Self::Role => b"AROA",
            Self::Policy => b"ANPA",
            Self::Provider => b"AOIP",
        }
    }
}

impl IamId {
    /// Length in characters.
    pub const CHARS: usize = 21;

    /// Builds an id of this kind from random bytes, using the low five bits of each.
    pub fn from_random(kind: IamKind, bytes: [u8; Self::CHARS - PREFIX_CHARS]) -> Self {
        Self::of(kind, bytes.map(|byte| BASE32[usize::from(byte & 31)]))
    }

    /// The id of the user that is generated for an access key that has none. It is derived from the access
    /// key id, so it is unique and every node computes the same one.
    pub fn of_access_key(id: &AccessKeyId) -> Self {
        let mut digits = [b'A'; Self::CHARS - PREFIX_CHARS];
        for (digit, of_key) in digits.iter_mut().zip(id.as_str().bytes().skip(PREFIX_CHARS)) {
            *digit = of_key;
        }
        Self::of(IamKind::User, digits)
    }

    /// The inverse of [`Self::of_access_key`]. Returns `None` if this id does not have that form.
    pub(crate) fn access_key(&self) -> Option<AccessKeyId> {
        let id = format!("AKIA{}", self.as_str().get(PREFIX_CHARS..Self::CHARS - 1)?);
        id.parse().ok().filter(|id| Self::of_access_key(id) == *self)
    }

    fn of(kind: IamKind, digits: [u8; Self::CHARS - PREFIX_CHARS]) -> Self {
        let mut id = [0; Self::CHARS];
        let (prefix, rest) = id.split_at_mut(PREFIX_CHARS);
        prefix.copy_from_slice(kind.prefix());
        rest.copy_from_slice(&digits);
        Self(id)
    }

    /// The kind of resource, according to the prefix.
    pub fn kind(&self) -> IamKind {
        let is_of = |kind: &&IamKind| self.0.starts_with(kind.prefix());
        IamKind::ALL
            .iter()
            .find(is_of)
            .copied()
            .unwrap_or(IamKind::Policy)
    }
}

impl_base32_id!(IamId);

impl FromStr for IamId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        const REASON: Malformed = malformed(
            "a unique id must be AIDA, AGPA, AROA, ANPA or AOIP followed by 17 characters from A-Z and 2-7",
        );
        let prefixes: Vec<_> = IamKind::ALL.iter().map(|kind| kind.prefix()).collect();
        parse_id(text, &prefixes).map(Self).ok_or(REASON)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{IamId, IamKind};
    use crate::vocabulary::AccessKeyId;

    #[test]
    fn id_encodes_its_kind_and_round_trips_as_text() {
        for kind in IamKind::ALL {
            let id = IamId::from_random(*kind, [0xff; 17]);
            assert_eq!(id.kind(), *kind);
            assert_eq!(id.to_string().parse::<IamId>().unwrap(), id);
        }
        let of_key = IamId::of_access_key(&AccessKeyId::from_random([0xff; 10]));
        assert_eq!(of_key.as_str(), "AIDA7777777777777777A");
    }

    #[test]
    fn malformed_ids_are_rejected() {
        for text in [
            "",
            "AIDA",
            "AKIAAAAAAAAAAAAAAAAAA",
            "AIDAAAAAAAAAAAAAAAAA1",
            "aidaaaaaaaaaaaaaaaaaa",
        ] {
            assert!(text.parse::<IamId>().is_err(), "{text}");
        }
    }
}
