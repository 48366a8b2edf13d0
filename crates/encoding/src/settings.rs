//! The encoding of the settings of keys and IAM resources, and of their histories.

use std::sync::Arc;

use kms_domain::model::history::{Dispute, DisputeKind, Edit, History, LastEdit, SettleDisputes, Version};
use kms_domain::model::recovery::{MergedChange, MergedKind};
use kms_domain::model::setting::{Setting, Value};
use kms_proto::internal::state::v1 as pb;
use pb::setting_value::Value as Content;

use super::DecodeError;
use super::identity_records::{record_from_messages, record_to_messages};
use super::wire::{Field, Wire, message_in_message, messages, numbers, scalar_in_message};

messages! {
    Edit => Edit { author, revision };
    LastEdit => LastEdit { setting, edit, moves_alias };
    Dispute => Dispute { setting, value, region, edit, kind };
    History => History { base, known, last_edits, dropped, disputes };
    Version => Version { settings, history };
}

numbers! {
    DisputeKind { Waiting, Enforced, Replaced }
    MergedKind { Disabled, Deleted, SettingRemoved, SettingChanged, GrantRevoked, MaterialDeleted, ArrivedInactive }
}

impl Wire for Arc<History> {
    type Message = pb::History;
    message_in_message!();

    fn to_message(&self) -> pb::History {
        History::to_message(self)
    }

    fn from_message(message: pb::History, name: &'static str) -> Result<Self, DecodeError> {
        History::from_message(message, name).map(History::shared)
    }
}

impl Wire for (Setting, Value) {
    type Message = pb::SettingEntry;
    message_in_message!();

    fn to_message(&self) -> pb::SettingEntry {
        pb::SettingEntry {
            setting: self.0.to_field(),
            value: self.1.to_field(),
        }
    }

    fn from_message(message: pb::SettingEntry, name: &'static str) -> Result<Self, DecodeError> {
        Ok((
            Field::from_field(message.setting, name)?,
            Field::from_field(message.value, name)?,
        ))
    }
}

impl Wire for Value {
    type Message = pb::SettingValue;
    message_in_message!();

    fn to_message(&self) -> pb::SettingValue {
        let value = match self {
            Self::Present => None,
            Self::Policy(text) => Some(Content::Policy(text.to_message())),
            Self::Text(text) => Some(Content::Text(text.clone())),
            Self::Reference(id) => Some(Content::Reference(id.to_message())),
            Self::Seconds(seconds) => Some(Content::Seconds(*seconds)),
            Self::KmipState(object) => Some(Content::KmipState(object.to_message())),
        };
        pb::SettingValue { value }
    }

    fn from_message(message: pb::SettingValue, name: &'static str) -> Result<Self, DecodeError> {
        Ok(match message.value {
            None => Self::Present,
            Some(Content::Policy(text)) => Self::Policy(text.into()),
            Some(Content::Text(text)) => Self::Text(text),
            Some(Content::Reference(id)) => Self::Reference(Wire::from_message(id, name)?),
            Some(Content::Seconds(seconds)) => Self::Seconds(seconds),
            Some(Content::KmipState(object)) => Self::KmipState(Wire::from_message(object, name)?),
        })
    }
}

impl Wire for SettleDisputes {
    type Message = pb::SettleDisputes;
    message_in_message!();

    fn to_message(&self) -> pb::SettleDisputes {
        let (key, identity) = record_to_messages(&self.record);
        pb::SettleDisputes {
            key,
            identity,
            setting: self.setting.to_field(),
            adopts: self.adopts,
        }
    }

    fn from_message(message: pb::SettleDisputes, name: &'static str) -> Result<Self, DecodeError> {
        Ok(Self {
            record: record_from_messages(message.key, message.identity)?,
            setting: Field::from_field(message.setting, name)?,
            adopts: message.adopts,
        })
    }
}

impl Wire for MergedChange {
    type Message = pb::MergedChange;
    message_in_message!();

    fn to_message(&self) -> pb::MergedChange {
        let (key, identity) = record_to_messages(&self.record);
        pb::MergedChange {
            key,
            identity,
            kind: self.kind.to_field(),
            setting: self.setting.to_field(),
            since: self.since.to_field(),
            arrived: self.arrived.to_field(),
        }
    }

    fn from_message(message: pb::MergedChange, name: &'static str) -> Result<Self, DecodeError> {
        Ok(Self {
            record: record_from_messages(message.key, message.identity)?,
            kind: Field::from_field(message.kind, name)?,
            setting: Field::from_field(message.setting, name)?,
            since: Field::from_field(message.since, name)?,
            arrived: Field::from_field(message.arrived, name)?,
        })
    }
}
