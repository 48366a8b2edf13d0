//! A KMS key as a region holds it, and the rows that belong to it.

mod material;
mod name;
mod rotation;

pub use material::{Import, Imported, Material, WrappedMaterial};
pub use name::KeyName;
pub use rotation::{PendingRotation, Rotation, RotationKind};

use super::policy_text::PolicyText;
use crate::model::multi_region::{Link, MultiRegion, Role};
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{AccountId, KeyId, KeyOrigin, KeySpec, KeyUsage, MaterialId, Timestamp};

/// One key of one region: what is regional, and this region's copy of what is shared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    /// Owner and id.
    pub name: KeyName,
    /// Kind of material. Shared.
    pub spec: KeySpec,
    /// What the key may be used for. Shared.
    pub usage: KeyUsage,
    /// Where the material comes from. Shared.
    pub origin: KeyOrigin,
    /// The time its creator's node read; shown, never compared with a deadline.
    pub creation_date: Timestamp,
    /// Free text. Regional.
    pub description: String,
    /// Key policy document; empty means the default policy. Regional.
    pub policy: PolicyText,
    /// Regional.
    pub tags: Tags,
    /// What the owner asked for with EnableKey and DisableKey. Regional.
    pub enabled: bool,
    /// A waiting period before destruction. Regional.
    pub deletion: Option<Deletion>,
    /// Rotation settings and progress. Shared.
    pub rotation: Rotation,
    /// The material that encrypts; none while an imported key waits for its first. Shared.
    pub current_material: Option<MaterialId>,
    /// Where the import of its materials stands; present exactly on keys of origin EXTERNAL.
    pub import: Option<Import>,
    /// Sequence number that the next material of this key gets here.
    pub next_material_sequence: u64,
    /// Present on multi-Region keys.
    pub multi_region: Option<MultiRegion>,
    /// What decisions depend on, counted per aspect.
    pub revisions: Revisions,
}

impl Key {
    /// Whether it is here only because a backup had it ([`Deletion::is_final`]).
    pub fn was_destroyed(&self) -> bool {
        self.deletion.is_some_and(|deletion| deletion.is_final)
    }

    /// Makes decisions that read this key stale.
    pub fn raise_authz_revision(&mut self) {
        self.revisions.authz = self.revisions.authz.saturating_add(1);
    }

    /// Whether an imported key lacks the bytes of a material that ciphertexts may have been made under.
    pub fn awaits_import(&self) -> bool {
        let lacks_bytes = self
            .import
            .as_ref()
            .is_some_and(|import| !import.absent.is_empty());
        self.origin == KeyOrigin::External && (self.current_material.is_none() || lacks_bytes)
    }

    /// The imported material that waits for RotateKeyOnDemand.
    pub fn imported_pending(&self) -> Option<MaterialId> {
        self.import.as_ref()?.pending
    }

    /// Whether this is a replica of a multi-Region key.
    pub fn is_replica(&self) -> bool {
        self.multi_region
            .as_ref()
            .is_some_and(|m| m.role == Role::Replica)
    }

    /// Whether this is the primary of a multi-Region key with replicas, Creating ones included.
    pub fn has_replicas(&self) -> bool {
        let primary = self.multi_region.as_ref().filter(|m| m.role == Role::Primary);
        primary.is_some_and(|m| !m.replicas.is_empty())
    }
}

/// Counters that a guard names, so that a decision on old rows is refused. Each only grows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Revisions {
    /// Policy, enabled state, deletion, role: everything authorization and state checks read.
    pub authz: u64,
    /// Tags.
    pub tags: u64,
    /// Description.
    pub description: u64,
    /// Rotation settings and materials.
    pub material: u64,
}

/// A key waits to be destroyed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deletion {
    /// The waiting period, in days.
    pub pending_window_days: u32,
    /// What callers are shown: the command's own time plus the period; none while replicas remain.
    pub shown_date: Option<Timestamp>,
    /// When in log time the key is destroyed.
    pub deadline: DeletionDeadline,
    /// The key was destroyed once already, and is here only because a backup had it: its owner cannot cancel this.
    pub is_final: bool,
}

impl Deletion {
    /// One whose period starts at the next Pulse; `time` is shown as its beginning.
    pub(crate) fn after_days(pending_window_days: u32, time: Timestamp) -> Self {
        Self {
            pending_window_days,
            shown_date: Some(time.plus_days(pending_window_days)),
            deadline: DeletionDeadline::StartsAtNextPulse,
            is_final: false,
        }
    }
}

/// Log time may lag while nothing happens, so a waiting period starts at the first Pulse **after** it was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionDeadline {
    /// A primary with replicas: its period starts when the last replica is gone.
    AwaitingReplicas,
    /// The next Pulse sets the deadline.
    StartsAtNextPulse,
    /// Destroyed by the first Pulse at or after this log time.
    At(Timestamp),
}

/// An alias row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alias {
    /// Owner.
    pub account: AccountId,
    /// The name, with its `alias/` prefix.
    pub alias: crate::vocabulary::AliasName,
    /// The key it points to.
    pub key_id: KeyId,
    /// When it was made, as shown.
    pub creation_date: Timestamp,
    /// When it was last pointed elsewhere, as shown.
    pub last_updated_date: Timestamp,
    /// The region-wide alias revision at its last change, so a re-made alias never repeats an earlier one.
    pub revision: u64,
}

impl Key {
    /// Its link, if it was linked in this region.
    pub fn link(&self) -> Option<&Link> {
        self.multi_region.as_ref()?.link.as_deref()
    }

    /// The same, if its primary is linked, too.
    pub fn link_in_force(&self) -> Option<&Link> {
        self.link().filter(|link| link.in_force)
    }

    pub(crate) fn set_link(&mut self, link: Option<Link>) {
        if let Some(copy) = &mut self.multi_region {
            copy.link = link.map(Box::new);
        }
    }
}
