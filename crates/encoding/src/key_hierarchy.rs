//! The encoding of wrapping key rotation, root key rotation and destruction.

use kms_domain::model::key_hierarchy::{
    BeginRootKey, CommitRootKey, CompleteRootKey, ConfirmRootKey, Destruction, FormerRootKey,
    HierarchyChange, KeyHierarchy, MemberReport, ReportRootKey, RetiringKey, RewrapSecrets, RewrappedRow,
    RootRotation, RotateWrappingKey, WrappingSchedule,
};
use kms_proto::internal::state::v1 as pb;
use pb::hierarchy_change::Change;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    KeyHierarchy => KeyHierarchyRow {
        number, mac_keys, schedule, retiring, root_rotation, former_root_keys, cancelled_root_keys, destruction,
        destroyed_before,
    };
    WrappingSchedule => WrappingSchedule { period_days, next };
    RetiringKey => RetiringKey { id, replaced_at, sessions_until };
    FormerRootKey => FormerRootKey { id, replaced_at };
    Destruction => Destruction { started_at, wrapping_key };
    RootRotation => RootRotation {
        old_key, new_key, started_at, transfer_key_wrapped, shared_seals, unconfirmed_seals, committed, destroys,
        reports,
    };
    MemberReport => MemberReport { node_id, problem };
    RewrapSecrets => RewrapSecrets { rows };
    RewrappedRow => RewrappedRow { read, secrets };
    RotateWrappingKey => RotateWrappingKey { key, destroys };
    BeginRootKey => BeginRootKey { old_key, new_key, transfer_key_wrapped, shared_seals, unconfirmed_seals };
    ConfirmRootKey => ConfirmRootKey { new_key, seals };
    ReportRootKey => ReportRootKey { new_key, committed, report };
    CommitRootKey => CommitRootKey { new_key, members, wrapping_keys, hpke_keys, signing_private_wrapped };
    CompleteRootKey => CompleteRootKey { new_key, members };
}

/// Maps each step to the protobuf variant of the same name.
macro_rules! changes {
    ($($step:ident),+ $(,)?) => {
        impl Wire for HierarchyChange {
            type Message = pb::HierarchyChange;
            message_in_message!();

            fn to_message(&self) -> pb::HierarchyChange {
                let change = match self {
                    $(Self::$step(content) => Change::$step(content.to_message()),)+
                };
                pb::HierarchyChange { change: Some(change) }
            }

            fn from_message(message: pb::HierarchyChange, name: &'static str) -> Result<Self, DecodeError> {
                Ok(match message.change.ok_or(DecodeError::Missing(name))? {
                    $(Change::$step(content) => Self::$step(Wire::from_message(content, name)?),)+
                })
            }
        }
    };
}

changes!(
    PreserveMacKeys,
    RotateWrappingKey,
    ScheduleWrappingKey,
    EndSessions,
    RetireWrappingKey,
    BeginRootKey,
    ConfirmRootKey,
    CancelRootKey,
    ReportRootKey,
    CommitRootKey,
    CompleteRootKey,
);
