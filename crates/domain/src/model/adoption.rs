//! Keys that keep the id that a previous KMS gave them. See docs/guides/migration.md.

use super::command::CreateKey;
use super::key::KeyName;
use crate::vocabulary::{AliasName, Principal, RegionName, Timestamp};
use std::collections::BTreeSet;

/// The policy of a replica until its own region adopts it, and so supplies the real one. This text is stored.
pub const AWAITING_ADOPTION_POLICY: &str = r#"{"Version":"2012-10-17","Id":"awaiting-adoption","Statement":[{"Effect":"Deny","Principal":"*","Action":"kms:*","Resource":"*"}]}"#;

/// Marks a key as adopted, in every region with a copy. The row outlives the key, so that no adoption revives it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adoption {
    /// The key.
    pub key: KeyName,
    /// The callers that last needed the previous KMS in this region, the most recent first.
    pub readers: Vec<Reader>,
}

/// A caller's last decryption through the previous KMS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reader {
    /// The user or role.
    pub principal: Principal,
    /// The time, by the clock of the node that served it.
    pub at: Timestamp,
}

/// Creates a key with everything on which access to it depends, or gives those settings to a waiting replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptKey {
    /// The key. A replica takes only the description, the policy and the tags.
    pub key: CreateKey,
    /// Its aliases, which policies can read.
    pub aliases: BTreeSet<AliasName>,
    /// Whether it is enabled.
    pub enabled: bool,
    /// The period of its automatic rotation, if that is on.
    pub rotation_period_days: Option<u32>,
    /// The regions that get a replica with [`AWAITING_ADOPTION_POLICY`].
    pub replicas: BTreeSet<RegionName>,
    /// Whether the key is such a replica.
    pub is_replica: bool,
}

/// Adds readers to [`Adoption`] rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordReaders {
    /// The new readers. Each key occurs once.
    pub keys: Vec<Adoption>,
}

impl Adoption {
    /// Records a read. It keeps the newest one of each caller, and only the most recent callers.
    pub fn record(&mut self, reader: Reader) {
        match self
            .readers
            .iter_mut()
            .find(|known| known.principal == reader.principal)
        {
            Some(known) => known.at = known.at.max(reader.at),
            None => self.readers.push(reader),
        }
        self.readers.sort_by_key(|reader| std::cmp::Reverse(reader.at));
        self.readers.truncate(crate::limits::READERS_PER_KEY_MAX);
    }
}

impl From<KeyName> for Adoption {
    fn from(key: KeyName) -> Self {
        Self {
            key,
            readers: Vec::new(),
        }
    }
}
