//! Key states, and the operations that each state allows.
//!
//! `table.rs` holds the table of operations by state. `usable.rs` turns a cell of that table into an error,
//! or into a [`UsableKey`], which proves that the key's state was checked.

mod table;
pub(crate) mod usable;

pub use table::{Ability, Refusal, Verdict, verdict};
pub use usable::{UsableKey, check_state};

use crate::State;
use crate::model::key::{DeletionDeadline, Key};
use crate::vocabulary::ConnectionState;

/// The state of a key, as DescribeKey shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyState {
    /// The key can be used.
    Enabled,
    /// The owner has disabled the key.
    Disabled,
    /// The key is deleted when its waiting period ends.
    PendingDeletion,
    /// The key is a primary that is scheduled for deletion. Its waiting period starts when its last replica
    /// is gone.
    PendingReplicaDeletion,
    /// The key has origin EXTERNAL and lacks imported key material.
    PendingImport,
    /// The key's custom key store is not connected.
    Unavailable,
    /// The key is a new replica that has not received all key material yet.
    Creating,
    /// A handover of the key's primary role is in progress.
    Updating,
}

impl KeyState {
    /// Every state.
    pub const ALL: &[Self] = &[
        Self::Enabled,
        Self::Disabled,
        Self::PendingDeletion,
        Self::PendingReplicaDeletion,
        Self::PendingImport,
        Self::Unavailable,
        Self::Creating,
        Self::Updating,
    ];

    /// The name that the AWS API uses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Enabled => "Enabled",
            Self::Disabled => "Disabled",
            Self::PendingDeletion => "PendingDeletion",
            Self::PendingReplicaDeletion => "PendingReplicaDeletion",
            Self::PendingImport => "PendingImport",
            Self::Unavailable => "Unavailable",
            Self::Creating => "Creating",
            Self::Updating => "Updating",
        }
    }
}

impl State {
    /// The state that DescribeKey reports and that operations are checked against. A key whose custom key
    /// store is not connected is Unavailable, unless it is pending deletion.
    pub fn key_state(&self, key: &Key) -> KeyState {
        match self.key_store_of(key) {
            Some(store) if store.state != ConnectionState::Connected && key.deletion.is_none() => {
                KeyState::Unavailable
            }
            _ => key.state(),
        }
    }
}

impl Key {
    /// The key's state apart from its custom key store, which [`State::key_state`] also considers.
    ///
    /// If several conditions apply, the most restrictive one wins. Disabled therefore takes precedence over
    /// Updating: a key that is disabled during a slow handover must not encrypt.
    pub fn state(&self) -> KeyState {
        if let Some(deletion) = self.deletion {
            return match deletion.deadline {
                DeletionDeadline::AwaitingReplicas => KeyState::PendingReplicaDeletion,
                DeletionDeadline::StartsAtNextPulse | DeletionDeadline::At(_) => KeyState::PendingDeletion,
            };
        }
        let multi_region = self.multi_region.as_deref();
        if multi_region.is_some_and(|m| m.creating) {
            return KeyState::Creating;
        }
        if self.awaits_import() {
            return KeyState::PendingImport;
        }
        if !self.enabled {
            return KeyState::Disabled;
        }
        if multi_region.is_some_and(|m| m.handover.is_some()) {
            return KeyState::Updating;
        }
        KeyState::Enabled
    }
}
