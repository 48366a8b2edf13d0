//! Keys that keep the id that a previous KMS gave them. See docs/guides/migration.md.

use super::command::CreateKey;
use super::key::KeyName;
use crate::vocabulary::{AccountId, AliasName, KeyId, Principal, RegionName, Timestamp};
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
    /// The callers that last needed it and could not read through, the most recent first.
    pub failures: Vec<Reader>,
    /// When reading through was paused for this key alone, if it is.
    pub paused_at: Option<Timestamp>,
    /// The digest of the public key that the key had in the previous KMS, if the plan supplied that.
    pub public_key_sha256: Option<[u8; 32]>,
}

/// An account's use of the previous KMS of one region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadThrough {
    /// This region, or a stand-in partner in whose place it serves.
    pub region: RegionName,
    /// The account.
    pub account: AccountId,
    /// When reading through was paused, if it is.
    pub paused_at: Option<Timestamp>,
    /// The callers that could not read a ciphertext whose key only the previous KMS knows, the most recent first.
    pub failures: Vec<Reader>,
}

/// A caller's last decryption through the previous KMS, or its last failed attempt.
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
    /// See [`Adoption::public_key_sha256`].
    pub public_key_sha256: Option<[u8; 32]>,
}

/// Adds readers and failed attempts to their rows. It ignores the other fields of those rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordReaders {
    /// The new callers of keys. Each key occurs once.
    pub keys: Vec<Adoption>,
    /// The new callers whose keys are unknown. Each account occurs once for a region.
    pub accounts: Vec<ReadThrough>,
}

/// Pauses or resumes reading through.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PauseReadingThrough {
    /// See [`ReadThrough::region`].
    pub region: RegionName,
    /// The account.
    pub account: AccountId,
    /// One adopted key, or `None` for the whole account.
    pub key_id: Option<KeyId>,
    /// Whether to pause or to resume.
    pub paused: bool,
}

impl Reader {
    /// Adds this entry to a list, which keeps the newest one of each caller, and only the most recent callers.
    pub fn record_in(self, readers: &mut Vec<Self>) {
        match readers.iter_mut().find(|known| known.principal == self.principal) {
            Some(known) => known.at = known.at.max(self.at),
            None => readers.push(self),
        }
        readers.sort_by_key(|reader| std::cmp::Reverse(reader.at));
        readers.truncate(crate::limits::READERS_PER_KEY_MAX);
    }
}

impl ReadThrough {
    /// Returns the row of an account that has neither a pause nor failed attempts.
    pub const fn new(region: RegionName, account: AccountId) -> Self {
        Self {
            region,
            account,
            paused_at: None,
            failures: Vec::new(),
        }
    }
}

impl From<KeyName> for Adoption {
    fn from(key: KeyName) -> Self {
        Self {
            key,
            readers: Vec::new(),
            failures: Vec::new(),
            paused_at: None,
            public_key_sha256: None,
        }
    }
}
