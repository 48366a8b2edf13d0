//! Protected accounts, whose ordinary keys have linked copies in other regions. See docs/internals/replication.md.

use super::command::CreateKey;
use super::key::{Alias, Deletion, Key, KeyName, Material};
use super::multi_region::SharedDisable;
use super::peer_aliases::PeerAlias;
use crate::vocabulary::{AccountId, AliasName, KeyOrigin, RegionName, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Where this region copies an account's ordinary keys. Without such a row, the region's default applies. Without
/// either, existing copies stay as they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtectedAccount {
    /// The account.
    pub account: AccountId,
    /// The regions that get copies. It is empty once an operator has turned protection off.
    pub partners: BTreeSet<RegionName>,
}

/// Sets where this region copies the ordinary keys of the accounts that have no [`ProtectedAccount`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtectByDefault {
    /// The regions that get copies. If it is empty, accounts that are created later are not protected.
    pub partners: BTreeSet<RegionName>,
}

/// The settings that the copies of a protected key share, beyond those of any linked key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtectedSettings {
    /// See [`Key::owner`].
    pub owner: RegionName,
    /// The description.
    pub description: String,
    /// The scheduled deletion, without its deadline in log time.
    pub deletion: Option<Deletion>,
    /// The id of that deletion. Empty if the sender's or the receiver's feature level has no such ids.
    pub scheduled_by: Vec<SharedDisable>,
}

/// Brings keys in line with their [`ProtectedAccount`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtectKeys {
    /// The keys. Those that need nothing are skipped.
    pub keys: Vec<KeyName>,
}

/// CreateKey at the successor of a lost region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateKeyFor {
    /// The region in the new key's ARN.
    pub owner: RegionName,
    /// An ordinary key with generated or imported material.
    pub key: CreateKey,
}

impl Alias {
    /// Describes an alias of another region, for which this one stores no row. It has the key's date.
    pub(crate) fn without_row(key: &Key, alias: &AliasName) -> Arc<Self> {
        Arc::new(Self {
            account: key.name.account,
            alias: alias.clone(),
            key_id: key.name.key_id,
            creation_date: key.creation_date,
            last_updated_date: key.creation_date,
            revision: 0,
        })
    }

    /// Describes an alias of another region whose key is not here either. Its dates are unknown, and zero.
    pub(crate) fn without_key(reported: &PeerAlias) -> Arc<Self> {
        Arc::new(Self {
            account: reported.account,
            alias: reported.alias.clone(),
            key_id: reported.key_id,
            creation_date: Timestamp::default(),
            last_updated_date: Timestamp::default(),
            revision: 0,
        })
    }

    /// Whether this region has a row for the alias. The revisions of rows start at 1.
    pub(crate) const fn is_stored(&self) -> bool {
        self.revision > 0
    }
}

impl Key {
    /// The region in the ARN of a protected key. It is the primary too, except between a failover and the failback.
    pub fn owner(&self) -> Option<&RegionName> {
        self.link()?.owner.as_ref()
    }

    /// Whether this is a protected key with origin EXTERNAL.
    pub fn is_protected_import(&self) -> bool {
        self.origin == KeyOrigin::External && self.owner().is_some()
    }

    /// Whether a pending material must keep its row when it is deleted, because a failover has rolled back the rotation
    /// to it. Ciphertexts depend on it, and earlier releases gave it an id that no later import would get.
    pub(crate) fn has_used(&self, pending: &Material) -> bool {
        self.is_protected_import() && pending.rotation_date.is_some()
    }

    /// Whether the end of its waiting period deletes this copy. Of a protected key, only the owner's primary knows that
    /// the deletion was not cancelled, unless the owner was dismissed and no failback is due. A pulse checks the
    /// dismissal too.
    pub(crate) fn is_deleted_on_schedule(&self) -> bool {
        self.owner()
            .zip(self.multi_region.as_deref())
            .is_none_or(|(owner, copy)| {
                let is_settled = copy.decides_shared_state() && copy.failover.is_none() && !copy.unconfirmed;
                let acts_as_owner = copy.epoch.region == *owner || copy.lost_home.is_none();
                (acts_as_owner && is_settled) || self.was_destroyed()
            })
    }
}
