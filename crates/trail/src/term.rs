//! The criteria of a search, and their hashes in the index.

use crate::callers::last_part;

/// A search term. The index maps each term to the lines that have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Term<'a> {
    /// Every searchable record: outcomes of calls, and notes.
    Outcomes,
    /// The caller's account, or the owner of one of the resources.
    Account(&'a str),
    /// The name of a user or session.
    UserName(&'a str),
    /// Any name of the caller: see [`Identity::is_named`](crate::Identity::is_named).
    Caller {
        /// The name.
        name: &'a str,
        /// The account that searches, which may not test what it cannot see of another account's caller.
        seen_by: Option<&'a str>,
    },
    /// The id of the caller's access key.
    AccessKey(&'a str),
    /// The id of the caller's access key, or of the one that started its session.
    Origin(&'a str),
    /// A site's work for another region: see [`Event::is_served_for`](crate::Event::is_served_for).
    ServedFor {
        /// The other region.
        region: &'a str,
        /// Whether to include the calls which that region has forwarded, and so has recorded too.
        with_forwarded: bool,
    },
    /// An ARN, or the part after its last slash.
    Resource(&'a str),
    /// A resource type.
    ResourceKind(&'a str),
    /// An operation.
    Name(&'a str),
    /// A service.
    Source(&'a str),
    /// Whether the operation is read-only.
    ReadOnly(bool),
    /// An `eventID`. Most events are located by the time in their id. Only events that may be written much
    /// later have an index entry.
    Id(&'a str),
    /// A record in the chain of changes.
    Copy,
    /// Whether the call ended with an error.
    Failed(bool),
    /// An `errorCode`.
    Error(&'a str),
    /// A `requestID`.
    Request(&'a str),
}

impl<'a> Term<'a> {
    /// Returns the term for a resource that a search names. It also accepts the end of an ARN, such as
    /// `key/ID`, which is how listings show a resource.
    pub fn resource(name: &'a str) -> Self {
        match name.split_once('/') {
            Some(("key" | "kmip" | "user" | "group" | "role" | "policy" | "oidc-provider", path)) => {
                Self::Resource(path.rsplit('/').next().unwrap_or(path))
            }
            _ => Self::Resource(name),
        }
    }

    /// Returns the terms of a filter's caller and access key. An operator's search has no `seen_by`.
    pub fn of_caller(
        name: Option<&'a str>,
        access_key: Option<&'a str>,
        seen_by: Option<&'a str>,
    ) -> impl Iterator<Item = Self> {
        // A session's origin may belong to another account.
        let access_key = access_key.map(|id| match seen_by {
            Some(_) => Self::AccessKey(id),
            None => Self::Origin(id),
        });
        name.map(|name| Self::Caller { name, seen_by })
            .into_iter()
            .chain(access_key)
    }

    /// Whether only an index with the names of roles and the calls for other regions has the term.
    pub(crate) const fn needs_caller_terms(self) -> bool {
        matches!(self, Self::Caller { .. } | Self::ServedFor { .. })
    }

    /// Whether the term describes a call's response. Indexes that earlier releases wrote lack such terms.
    pub const fn is_of_outcome(self) -> bool {
        matches!(self, Self::Failed(_) | Self::Error(_) | Self::Request(_))
    }

    /// Returns the FNV-1a hash that the index stores. Hashes can collide, so searches compare each match with
    /// the record itself.
    pub(crate) fn hash(self) -> u64 {
        let (kind, value) = match self {
            Self::Outcomes => (0, ""),
            Self::Account(value) => (1, value),
            Self::UserName(value) => (2, value),
            // All names of a caller end in one of a few words, so only those are indexed.
            Self::Caller { name, .. } => (2, last_part(name)),
            Self::AccessKey(value) | Self::Origin(value) => (3, value),
            Self::Resource(value) => (4, value),
            Self::ResourceKind(value) => (5, value),
            Self::Name(value) => (6, value),
            Self::Source(value) => (7, value),
            Self::ReadOnly(true) => (8, "true"),
            Self::ReadOnly(false) => (8, "false"),
            Self::Id(value) => (9, value),
            Self::Copy => (10, ""),
            Self::Failed(true) => (11, "true"),
            Self::Failed(false) => (11, "false"),
            Self::Error(value) => (12, value),
            Self::Request(value) => (13, value),
            Self::ServedFor { .. } => (14, ""),
        };
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        std::iter::once(kind)
            .chain(value.bytes())
            .fold(0xcbf2_9ce4_8422_2325, step)
    }
}
