//! Describes an IAM resource or a key as a map of settings, so that two versions of it can be compared and
//! merged one setting at a time.

mod iam;
mod key;

use super::kmip::KmipObject;
use super::policy_text::PolicyText;
use crate::vocabulary::{AliasName, IamId, IamKind, KmipScope, Malformed, malformed};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

/// The settings that a row has, with their values.
pub type Settings = BTreeMap<Setting, Value>;

/// A part of a row that callers change independently of the other parts. Its text form is stored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    /// A key policy, or the default version of a managed policy.
    Policy,
    /// The trust policy of a role.
    TrustPolicy,
    /// The inline policy with this name.
    InlinePolicy(String),
    /// The attachment of a managed policy.
    AttachedPolicy(IamId),
    /// The permissions boundary.
    Boundary,
    /// A user's membership in a group.
    Group(IamId),
    /// The enrollment of the KMIP device with this fingerprint for a scope.
    Device([u8; 32], KmipScope),
    /// An audience that an OIDC provider accepts.
    ClientId(String),
    /// The key set that an administrator supplied for an OIDC provider.
    KeySet,
    /// The thumbprints of an OIDC provider.
    Thumbprints,
    /// The maximum session duration of a role.
    SessionDuration,
    /// The path and the name of an IAM resource.
    Name,
    /// The description of an IAM resource.
    Description,
    /// The tag with this key.
    Tag(String),
    /// An alias of a linked or protected key.
    Alias(AliasName),
    /// The state of a KMIP object, with its dates.
    KmipState,
    /// Whether an account or an access key is active.
    Status,
}

/// The value of a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// The setting exists, and has no further content.
    Present,
    /// A policy document. The empty text is the default key policy.
    Policy(PolicyText),
    /// Any other text.
    Text(String),
    /// A managed policy.
    Reference(IamId),
    /// A duration.
    Seconds(u32),
    /// A KMIP object, of which only the state and its dates count.
    KmipState(Box<KmipObject>),
}

/// The settings that have different values in the two maps, or that only one of them has.
pub fn differences<'a>(one: &'a Settings, other: &'a Settings) -> BTreeSet<&'a Setting> {
    let all = one.keys().chain(other.keys());
    all.filter(|setting| one.get(setting) != other.get(setting))
        .collect()
}

impl Setting {
    /// Whether both name the same setting of an IAM resource. The tag keys of users and roles ignore case.
    /// Only ASCII case counts here, because Unicode's tables can differ between releases.
    pub(crate) fn is_same_on(&self, kind: IamKind, other: &Self) -> bool {
        match (kind, self, other) {
            (IamKind::User | IamKind::Role, Self::Tag(one), Self::Tag(other)) => {
                one.eq_ignore_ascii_case(other)
            }
            _ => self == other,
        }
    }

    /// The managed policy or group to which this setting refers if it has `value`.
    pub fn reference(&self, value: Option<&Value>) -> Option<IamId> {
        match (self, value?) {
            (Self::AttachedPolicy(id) | Self::Group(id), _) | (_, Value::Reference(id)) => Some(*id),
            _ => None,
        }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Policy => f.write_str("policy"),
            Self::TrustPolicy => f.write_str("trust-policy"),
            Self::InlinePolicy(name) => write!(f, "inline-policy:{name}"),
            Self::AttachedPolicy(id) => write!(f, "attached-policy:{id}"),
            Self::Boundary => f.write_str("boundary"),
            Self::Group(id) => write!(f, "group:{id}"),
            Self::Device(fingerprint, scope) => {
                write!(f, "device:{:x}:{scope}", base16ct::HexDisplay(fingerprint))
            }
            Self::ClientId(id) => write!(f, "client-id:{id}"),
            Self::KeySet => f.write_str("key-set"),
            Self::Thumbprints => f.write_str("thumbprints"),
            Self::SessionDuration => f.write_str("session-duration"),
            Self::Name => f.write_str("name"),
            Self::Description => f.write_str("description"),
            Self::Tag(key) => write!(f, "tag:{key}"),
            Self::Alias(alias) => write!(f, "{alias}"),
            Self::KmipState => f.write_str("kmip-state"),
            Self::Status => f.write_str("status"),
        }
    }
}

impl FromStr for Setting {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        Ok(match (text, text.split_once(':')) {
            ("policy", _) => Self::Policy,
            ("trust-policy", _) => Self::TrustPolicy,
            ("boundary", _) => Self::Boundary,
            ("key-set", _) => Self::KeySet,
            ("thumbprints", _) => Self::Thumbprints,
            ("session-duration", _) => Self::SessionDuration,
            ("name", _) => Self::Name,
            ("description", _) => Self::Description,
            ("kmip-state", _) => Self::KmipState,
            ("status", _) => Self::Status,
            (_, Some(("inline-policy", name))) => Self::InlinePolicy(name.to_owned()),
            (_, Some(("attached-policy", id))) => Self::AttachedPolicy(id.parse()?),
            (_, Some(("group", id))) => Self::Group(id.parse()?),
            (_, Some(("device", device))) => parse_device(device).ok_or(NOT_A_SETTING)?,
            (_, Some(("client-id", id))) => Self::ClientId(id.to_owned()),
            (_, Some(("tag", key))) => Self::Tag(key.to_owned()),
            _ if text.starts_with("alias/") => Self::Alias(text.parse()?),
            _ => return Err(NOT_A_SETTING),
        })
    }
}

const NOT_A_SETTING: Malformed = malformed("not the name of a setting, such as policy or tag:KEY");

fn parse_device(text: &str) -> Option<Setting> {
    let (digits, scope) = text.split_once(':')?;
    let mut buffer = [0; 32];
    let fingerprint = base16ct::lower::decode(digits, &mut buffer).ok()?;
    Some(Setting::Device(fingerprint.try_into().ok()?, scope.parse().ok()?))
}

/// Adds `member` to `set`, or removes it.
fn set_member<T: Ord + Clone>(set: &mut BTreeSet<T>, member: &T, is_present: bool) {
    if is_present {
        set.insert(member.clone());
    } else {
        set.remove(member);
    }
}
