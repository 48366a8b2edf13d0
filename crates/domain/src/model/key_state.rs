//! The states of a key, and the one that its row implies.

use super::key::{DeletionDeadline, Key};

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

impl Key {
    /// The key's state apart from its custom key store, which `State::key_state` also considers.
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
