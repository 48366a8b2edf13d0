//! The encoding of the settings of keys and IAM resources.

use kms_domain::model::setting::Value;
use kms_proto::internal::state::v1 as pb;
use pb::setting_value::Value as Content;

use super::DecodeError;
use super::wire::{Wire, message_in_message};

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
