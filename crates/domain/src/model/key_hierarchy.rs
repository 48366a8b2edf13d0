//! The progress of wrapping key rotation, root key rotation and destruction, and the commands that advance
//! it. docs/internals/key-hierarchy.md explains why each step is safe.

use super::rows::{HpkeKeyRow, Row, WrappingKeyRow};
use crate::model::key::WrappedMaterial;
use crate::vocabulary::{NodeId, Timestamp, WrappingKeyId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The id of a root key. It is not secret.
pub type RootId = [u8; 16];

/// The number of the region's only [`KeyHierarchy`] row.
pub const HIERARCHY_ROW: u64 = 0;

/// The longest duration of a session: 36 hours.
pub const SESSION_MS_MAX: u64 = 36 * 3_600_000;

/// How long a replaced wrapping key is kept beyond [`SESSION_MS_MAX`], for clock skew between the nodes and
/// for sessions that were being issued during the rotation.
pub const SESSION_MARGIN_MS: u64 = 15 * 60_000;

/// The most wrapping keys that may be waiting for retirement.
pub const RETIRING_KEYS_MAX: usize = 16;

/// The most rows in one [`RewrapSecrets`].
pub const ROWS_PER_REWRAP_MAX: usize = 256;

/// The longest period of the rotation schedule, in days.
pub const SCHEDULE_DAYS_MAX: u32 = 3_650;

/// The most former root keys, and the most cancelled ones, whose ids are kept.
pub const ROOT_KEYS_REMEMBERED_MAX: usize = 64;

/// The most nodes that can report on one root key rotation, and the most seals that it can name.
pub const ROTATION_LIST_MAX: usize = 64;

/// The longest problem that a node reports, in characters.
pub const PROBLEM_CHARS_MAX: usize = 512;

/// Returns the id of the root key that wrapped these bytes. It follows the version, the suite and the kind.
pub fn wrapping_root(wrapped: &[u8]) -> Option<RootId> {
    wrapped.get(3..)?.first_chunk().copied()
}

/// The state of the region's rotations. The row is created before the first one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyHierarchy {
    /// Always [`HIERARCHY_ROW`].
    pub number: u64,
    /// The MAC keys that were derived from the first root key and the first wrapping key. They outlive both,
    /// because grant tokens and copies of blocks never expire.
    pub mac_keys: WrappedMaterial,
    /// The schedule on which the wrapping key is rotated, if any.
    pub schedule: Option<WrappingSchedule>,
    /// The replaced wrapping keys that still have a row, oldest first.
    pub retiring: Vec<RetiringKey>,
    /// The root key rotation in progress.
    pub root_rotation: Option<RootRotation>,
    /// The replaced root keys, oldest first. Older backups need them.
    pub former_root_keys: Vec<FormerRootKey>,
    /// The new keys of cancelled rotations, oldest first. Nodes remove their seals.
    pub cancelled_root_keys: Vec<RootId>,
    /// The destruction in progress.
    pub destruction: Option<Destruction>,
    /// Material that was deleted before this time has been destroyed on every member.
    pub destroyed_before: Option<Timestamp>,
}

impl KeyHierarchy {
    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        vec![&self.mac_keys]
    }

    pub(crate) fn wrapped_parts_mut(&mut self) -> Vec<&mut WrappedMaterial> {
        vec![&mut self.mac_keys]
    }

    /// Returns the row of a restored region, whose only node took no part in a root key rotation. The new key
    /// is not marked as cancelled, because later backups may need it.
    pub(crate) fn after_restore(&self) -> Self {
        Self {
            root_rotation: None,
            ..self.clone()
        }
    }

    /// Whether a destruction is in progress, and every wrapping key that could open its material has retired.
    /// A root key that is generated from then on never wraps such a key.
    pub fn destruction_needs_root_rotation(&self) -> bool {
        let all_retired =
            |destruction: Destruction| self.retiring.iter().all(|key| key.id >= destruction.wrapping_key);
        self.destruction.is_some_and(all_retired)
    }
}

/// When the leader rotates the wrapping key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WrappingSchedule {
    /// The time between rotations, in days.
    pub period_days: u32,
    /// The log time of the next rotation.
    pub next: Timestamp,
}

/// A wrapping key that has been replaced, but that rows or sessions may still need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetiringKey {
    /// The wrapping key's id.
    pub id: WrappingKeyId,
    /// When it was replaced.
    pub replaced_at: Timestamp,
    /// The log time by which every session that needs it has expired. `None` if an operator ended them.
    pub sessions_until: Option<Timestamp>,
}

/// A root key that has been replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FormerRootKey {
    /// The root key's id.
    pub id: RootId,
    /// When it was replaced.
    pub replaced_at: Timestamp,
}

/// A destruction of the material that was deleted before it started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Destruction {
    /// When it started.
    pub started_at: Timestamp,
    /// The first wrapping key that has never wrapped that material.
    pub wrapping_key: WrappingKeyId,
}

/// A root key rotation. Until it is committed, the members seal the new key. Afterwards they erase the old
/// one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RootRotation {
    /// The key that is replaced.
    pub old_key: RootId,
    /// The key that replaces it.
    pub new_key: RootId,
    /// When the rotation began.
    pub started_at: Timestamp,
    /// A key derived from the old root key and wrapped by the new one. A member proves with it that it may
    /// receive the new key, and verifies the key that it receives.
    pub transfer_key_wrapped: Arc<[u8]>,
    /// The `shamir` and `passphrase` seals of the new key, which every member must store.
    pub shared_seals: BTreeSet<String>,
    /// The seals whose new shares, passphrase or file the operator has not presented yet.
    pub unconfirmed_seals: BTreeSet<String>,
    /// Whether the rows are wrapped by the new key. The rotation can then no longer be cancelled.
    pub committed: bool,
    /// Whether the rotation completes the destruction in progress.
    pub destroys: bool,
    /// The members' latest reports on the current phase, ordered by node id.
    pub reports: Vec<MemberReport>,
}

impl RootRotation {
    /// Returns a node's report on the current phase.
    pub fn report_of(&self, node_id: NodeId) -> Option<&MemberReport> {
        self.reports.iter().find(|report| report.node_id == node_id)
    }

    /// Whether a node has done its part of the current phase.
    pub fn is_done(&self, node_id: NodeId) -> bool {
        self.report_of(node_id)
            .is_some_and(|report| report.problem.is_none())
    }
}

/// A node's progress in one phase of a root key rotation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberReport {
    /// The reporting node.
    pub node_id: NodeId,
    /// The reason why the node is waiting. `None` if it has done its part.
    pub problem: Option<String>,
}

/// Moves secrets to the current wrapping key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RewrapSecrets {
    /// At most [`ROWS_PER_REWRAP_MAX`].
    pub rows: Vec<RewrappedRow>,
}

/// The new wrapped secrets of one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RewrappedRow {
    /// The row as the proposer read it. It is skipped if its secrets have changed since.
    pub read: Row,
    /// The replacement for each of [`Row::wrapped`], in the same order.
    pub secrets: Vec<WrappedMaterial>,
}

/// One step of a rotation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HierarchyChange {
    /// Creates the [`KeyHierarchy`] row with these MAC keys, unless it exists. Every other step needs it.
    PreserveMacKeys(WrappedMaterial),
    /// Makes a new wrapping key current.
    RotateWrappingKey(RotateWrappingKey),
    /// Sets the period of the schedule, in days. Zero removes the schedule.
    ScheduleWrappingKey(u32),
    /// Ends the sessions that need a wrapping key with a lower id than this one.
    EndSessions(WrappingKeyId),
    /// Removes a wrapping key that no row and no session needs.
    RetireWrappingKey(WrappingKeyId),
    /// Begins a root key rotation.
    BeginRootKey(BeginRootKey),
    /// Records that the operator has presented the secrets of some seals.
    ConfirmRootKey(ConfirmRootKey),
    /// Cancels the rotation to this key, unless it is committed.
    CancelRootKey(RootId),
    /// Records a member's progress.
    ReportRootKey(ReportRootKey),
    /// Replaces everything that the old root key wraps.
    CommitRootKey(CommitRootKey),
    /// Ends a rotation whose old key every member has erased.
    CompleteRootKey(CompleteRootKey),
}

/// See [`HierarchyChange::RotateWrappingKey`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RotateWrappingKey {
    /// The new key. Its id follows that of the current key.
    pub key: WrappingKeyRow,
    /// Whether the rotation starts a destruction.
    pub destroys: bool,
}

/// See [`HierarchyChange::BeginRootKey`]. The fields are those of [`RootRotation`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeginRootKey {
    /// The current root key.
    pub old_key: RootId,
    /// The key that replaces it.
    pub new_key: RootId,
    /// The transfer key, wrapped by the new root key.
    pub transfer_key_wrapped: Arc<[u8]>,
    /// The seals that every member must store.
    pub shared_seals: BTreeSet<String>,
    /// The seals that the operator must confirm.
    pub unconfirmed_seals: BTreeSet<String>,
}

/// See [`HierarchyChange::ConfirmRootKey`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfirmRootKey {
    /// The rotation's new key.
    pub new_key: RootId,
    /// The confirmed seals.
    pub seals: BTreeSet<String>,
}

/// See [`HierarchyChange::ReportRootKey`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportRootKey {
    /// The rotation's new key.
    pub new_key: RootId,
    /// The phase that the report is about.
    pub committed: bool,
    /// The member's progress.
    pub report: MemberReport,
}

/// See [`HierarchyChange::CommitRootKey`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitRootKey {
    /// The rotation's new key.
    pub new_key: RootId,
    /// The region's members, all of which must have sealed it.
    pub members: BTreeSet<NodeId>,
    /// Every wrapping key, in ascending order.
    pub wrapping_keys: Vec<WrappingKeyRow>,
    /// Every HPKE key pair, in ascending order.
    pub hpke_keys: Vec<HpkeKeyRow>,
    /// The region's private signing key.
    pub signing_private_wrapped: Arc<[u8]>,
}

/// See [`HierarchyChange::CompleteRootKey`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompleteRootKey {
    /// The rotation's new key.
    pub new_key: RootId,
    /// The region's members, all of which must have erased the old key.
    pub members: BTreeSet<NodeId>,
}

/// A milestone of a rotation, which every node writes to its audit trail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HierarchyEvent {
    /// This wrapping key became current.
    WrappingKeyActivated(WrappingKeyId),
    /// This wrapping key was removed.
    WrappingKeyRetired(WrappingKeyId),
    /// This root key became current.
    RootKeyActivated(RootId),
    /// Every member has erased this root key.
    RootKeyErased(RootId),
    /// Material that was deleted before this time has been destroyed.
    MaterialDestroyed(Timestamp),
}
