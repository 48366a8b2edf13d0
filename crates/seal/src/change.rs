//! The record that an operator has added or removed a seal.
//!
//! A backup carries the seals of its time, and the archived log does not mention seals. These records tell a
//! restore which of the backup's seals were removed later. A record is only a file name, so nodes can write
//! records concurrently, and one listing reads them all.

use crate::error::printable;
use crate::seal::SealedCopy;
use crate::{Provider, Result, Seal, SealError, SealName};
use std::fmt;
use std::str::FromStr;

/// The kind of change to a seal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// The seal was added, or kept after a restore.
    Added,
    /// The seal was removed. This wins over an addition in the same millisecond.
    Removed,
}

/// One change of one node's seals. Its text form is `TIME.ACTION.NAME.PROVIDER.INSTANCE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealChange {
    at_ms: u64,
    pub(crate) action: Action,
    name: SealName,
    provider: Provider,
    instance: String,
}

/// Distinguishes the seals that have had one name. Shares keep their set when they are adopted as a new seal.
fn instance_of(seal: &Seal) -> String {
    match &seal.copy {
        SealedCopy::Shamir { set, .. } => base16ct::lower::encode_string(set.as_ref()),
        _ => seal.created_at_ms.to_string(),
    }
}

impl SealChange {
    pub(crate) fn new(action: Action, seal: &Seal, now_ms: u64) -> Self {
        Self {
            at_ms: now_ms,
            action,
            name: seal.name.clone(),
            provider: seal.provider(),
            instance: instance_of(seal),
        }
    }

    /// Whether this is the very seal that was changed.
    pub(crate) fn is_of(&self, seal: &Seal) -> bool {
        let has_name = self.name == seal.name || self.provider == Provider::Shamir;
        has_name && self.provider == seal.provider() && self.instance == instance_of(seal)
    }

    /// A removal also covers the earlier seals of its name: those of other nodes, and of former root keys.
    fn covers(&self, seal: &Seal) -> bool {
        let has_name = self.name == seal.name && self.provider == seal.provider();
        let is_earlier = has_name && seal.created_at_ms < self.at_ms;
        self.is_of(seal) || (self.action == Action::Removed && is_earlier)
    }
}

/// Whether the last of the changes that cover `seal` is a removal.
pub(crate) fn is_removed(seal: &Seal, changes: &[SealChange]) -> bool {
    let covering = changes.iter().filter(|change| change.covers(seal));
    let last = covering.max_by_key(|change| (change.at_ms, change.action));
    last.is_some_and(|change| change.action == Action::Removed)
}

impl fmt::Display for SealChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match self.action {
            Action::Added => "added",
            Action::Removed => "removed",
        };
        write!(
            f,
            "{}.{action}.{}.{}.{}",
            self.at_ms, self.name, self.provider, self.instance
        )
    }
}

impl FromStr for SealChange {
    type Err = SealError;

    fn from_str(text: &str) -> Result<Self> {
        let malformed = || SealError::Invalid(format!("the record \"{}\" is malformed", printable(text)));
        let parts: Vec<&str> = text.split('.').collect();
        let [at_ms, action, name, provider, instance] = parts[..] else {
            return Err(malformed());
        };

        Ok(Self {
            at_ms: at_ms.parse().map_err(|_| malformed())?,
            action: match action {
                "added" => Action::Added,
                "removed" => Action::Removed,
                _ => return Err(malformed()),
            },
            name: name.parse().map_err(|_| malformed())?,
            provider: provider.parse().map_err(|_| malformed())?,
            instance: instance.to_owned(),
        })
    }
}
