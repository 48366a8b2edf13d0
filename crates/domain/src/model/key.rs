//! A region's copy of a KMS key, and the rows that belong to it.

mod material;
mod name;
mod rotation;

pub use material::{Import, ImportTerm, Imported, Material, WrappedMaterial};
pub use name::KeyName;
pub use rotation::{PendingRotation, Rotation, RotationKind};

use super::key_store::StoreBinding;
use super::kmip::KmipCopy;
use super::policy_text::PolicyText;
use crate::model::multi_region::{Link, MultiRegion, Role};
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{AccountId, KeyId, KeyOrigin, KeySpec, KeyUsage, MaterialId, Timestamp};

/// A key in one region. For a multi-Region key, the fields marked "shared" are replicated from the primary,
/// and those marked "regional" are set in each region.
///
/// A node holds every key in memory, so the parts that most keys lack are boxed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    /// The owning account and key id.
    pub name: KeyName,
    /// The key spec. Shared.
    pub spec: KeySpec,
    /// The key usage. Shared.
    pub usage: KeyUsage,
    /// The origin of the key material. Shared.
    pub origin: KeyOrigin,
    /// The creation time, by the proposing node's clock. It is only displayed, never compared with a
    /// deadline.
    pub creation_date: Timestamp,
    /// The description. Regional.
    pub description: String,
    /// Key policy document; empty means the default policy. Regional.
    pub policy: PolicyText,
    /// The tags. Regional.
    pub tags: Tags,
    /// The setting of EnableKey and DisableKey. Regional.
    pub enabled: bool,
    /// The scheduled deletion, if any. Regional.
    pub deletion: Option<Deletion>,
    /// Rotation settings and progress. Shared.
    pub rotation: Rotation,
    /// The material used for encryption. `None` until an imported key gets its first material. Shared.
    pub current_material: Option<MaterialId>,
    /// The import status. Set if and only if the origin is EXTERNAL.
    pub import: Option<Box<Import>>,
    /// The sequence number of the next material that this region stores for the key.
    pub next_material_sequence: u64,
    /// The replication state of a multi-Region key.
    pub multi_region: Option<Box<MultiRegion>>,
    /// The custom key store that holds the key, if any.
    pub store: Option<Box<StoreBinding>>,
    /// Set if and only if the key is a KMIP object.
    pub kmip: Option<Box<KmipCopy>>,
    /// Change counters for different parts of the key.
    pub revisions: Revisions,
}

impl Key {
    /// Whether the key was already deleted, and exists only because a backup contained it
    /// ([`Deletion::is_final`]).
    pub fn was_destroyed(&self) -> bool {
        self.deletion.is_some_and(|deletion| deletion.is_final)
    }

    /// Allows the deletion to be cancelled. A protected key needs a primary for that, so it sends its claim again.
    pub(crate) fn reprieve(&mut self) {
        if self.owner().is_some()
            && self.was_destroyed()
            && let Some(copy) = &mut self.multi_region
        {
            copy.failover = None;
        }
        if let Some(deletion) = &mut self.deletion {
            deletion.is_final = false;
        }
    }

    /// Invalidates every guard that read this key.
    pub fn raise_authz_revision(&mut self) {
        self.revisions.authz = self.revisions.authz.saturating_add(1);
    }

    /// Whether an imported key lacks its first material, or any material that was ever current.
    pub fn awaits_import(&self) -> bool {
        let lacks_bytes = self
            .import
            .as_ref()
            .is_some_and(|import| !import.absent.is_empty());
        self.origin == KeyOrigin::External && (self.current_material.is_none() || lacks_bytes)
    }

    /// The imported material that is pending rotation by RotateKeyOnDemand.
    pub fn imported_pending(&self) -> Option<MaterialId> {
        self.import.as_ref()?.pending
    }

    /// Whether the ids of new materials derive from their bytes. A ciphertext names its material by id, so importing the
    /// bytes then makes it readable even if every row of that material is lost. A multi-Region key has random ids,
    /// because its replicas could mistake an earlier import for that of a new material.
    pub fn derives_material_ids(&self) -> bool {
        self.origin == KeyOrigin::External
            && self.spec == KeySpec::SymmetricDefault
            && !self.name.key_id.is_multi_region()
    }

    /// See [`Import::terms`].
    pub fn import_terms(&self) -> &[ImportTerm] {
        self.import.as_ref().map_or(&[], |import| &import.terms)
    }

    /// Whether this is a replica of a multi-Region key.
    pub fn is_replica(&self) -> bool {
        self.multi_region
            .as_deref()
            .is_some_and(|m| m.role == Role::Replica)
    }

    /// Whether this is a primary with at least one replica, including replicas in state Creating.
    pub fn has_replicas(&self) -> bool {
        let primary = self.multi_region.as_deref().filter(|m| m.role == Role::Primary);
        primary.is_some_and(|m| !m.replicas.is_empty())
    }
}

/// Change counters of a key, which only increase. Guards use them to detect stale reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Revisions {
    /// Counts changes to anything that authorization or state checks read, such as the policy, enabled state,
    /// deletion and role.
    pub authz: u64,
    /// Counts changes to the tags.
    pub tags: u64,
    /// Counts changes to the description.
    pub description: u64,
    /// Counts changes to the rotation settings and key material.
    pub material: u64,
}

/// A scheduled deletion of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deletion {
    /// The waiting period, in days.
    pub pending_window_days: u32,
    /// The deletion date that callers see: the command's time plus the waiting period. `None` while replicas
    /// remain.
    pub shown_date: Option<Timestamp>,
    /// When the key is actually deleted, in log time.
    pub deadline: DeletionDeadline,
    /// Whether the key was already deleted, and exists only because a backup contained it. The owner cannot
    /// cancel such a deletion.
    pub is_final: bool,
}

impl Deletion {
    /// Schedules a deletion whose waiting period starts at the next Pulse. The displayed date is counted from
    /// `time`.
    pub(crate) fn after_days(pending_window_days: u32, time: Timestamp) -> Self {
        Self {
            pending_window_days,
            shown_date: Some(time.plus_days(pending_window_days)),
            deadline: DeletionDeadline::StartsAtNextPulse,
            is_final: false,
        }
    }
}

/// When a scheduled deletion happens. The waiting period starts at the first Pulse **after** the request,
/// because log time can lag in an idle region, and a period counted from a stale time would end early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionDeadline {
    /// The key is a primary whose waiting period starts when its last replica is gone.
    AwaitingReplicas,
    /// The next Pulse sets the deadline.
    StartsAtNextPulse,
    /// The first Pulse at or after this log time deletes the key.
    At(Timestamp),
}

/// An alias row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alias {
    /// The owning account.
    pub account: AccountId,
    /// The name, with its `alias/` prefix.
    pub alias: crate::vocabulary::AliasName,
    /// The target key.
    pub key_id: KeyId,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The time of the last UpdateAlias, as callers see it.
    pub last_updated_date: Timestamp,
    /// The value of the region's alias counter at the last change. A re-created alias therefore never repeats
    /// an earlier revision.
    pub revision: u64,
}

impl Key {
    /// The link, if an operator has linked this copy.
    pub fn link(&self) -> Option<&Link> {
        self.multi_region.as_deref()?.link.as_deref()
    }

    /// The link, if both this copy and its primary are linked.
    pub fn link_in_force(&self) -> Option<&Link> {
        self.link().filter(|link| link.in_force)
    }

    pub(crate) fn set_link(&mut self, link: Option<Link>) {
        if let Some(copy) = &mut self.multi_region {
            copy.link = link.map(Box::new);
        }
    }

    pub(crate) fn link_mut(&mut self) -> Option<&mut Link> {
        self.multi_region.as_mut()?.link.as_deref_mut()
    }
}
