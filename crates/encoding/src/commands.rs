//! The encoding of commands, and the feature level that each proposal needs.

use kms_domain::model::command;
use kms_domain::model::command::{NewMaterial, RotateKey, SetAlias};
use kms_domain::vocabulary::{NodeId, Timestamp};
use kms_domain::{Command, Proposal, every_command};
use kms_proto::internal::state::v1 as pb;
use pb::proposal::Command as Variant;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    NewMaterial => NewMaterial { material_id, wrapped };
    SetAlias => SetAlias { alias, key };
    RotateKey => RotateKey { key, material };
    command::SettleAside => SettleAside { key, adopts } renamed { incarnations => lives };
}

/// Converts a command's payload. A bare region name is wrapped in a message.
macro_rules! content {
    (write $content:ident) => {
        $content.to_message()
    };
    (write $content:ident $message:ident) => {
        pb::$message {
            name: $content.to_message(),
        }
    };
    (read $content:ident $name:ident) => {
        Wire::from_message($content, $name)?
    };
    (read $content:ident $name:ident $message:ident) => {
        Wire::from_message($content.name, $name)?
    };
}

/// Maps each command to the protobuf variant of the same name.
macro_rules! commands {
    ($(
        $(#[$doc:meta])* $level:literal $access:ident $command:ident($content:ty) $(in $message:ident)?
            $({ $($field:ident),+ })? by $module:ident::$handler:ident($($proposal_argument:ident)?);
    )+) => {
        $($(messages! { command::$command => $command { $($field),+ }; })?)+

        /// The feature level that this kind of command needs, regardless of its content.
        const fn level_of_name(command: &Command) -> u32 {
            match command {
                $(Command::$command(_) => $level,)+
            }
        }

        impl Wire for Command {
            type Message = Variant;
            message_in_message!();

            fn to_message(&self) -> Variant {
                match self {
                    $(Self::$command(content) => Variant::$command(content!(write content $($message)?)),)+
                }
            }

            fn from_message(message: Variant, name: &'static str) -> Result<Self, DecodeError> {
                Ok(match message {
                    $(Variant::$command(content) => Self::$command(content!(read content name $($message)?)),)+
                })
            }
        }
    };
}

every_command!(commands);

/// The feature level that a region must have before this proposal may enter its log.
///
/// A region below the floor accepts no proposal, so the result ignores the fields of levels up to the floor. If a
/// newer level adds a field to an older command, check for that field here.
pub fn feature_level_of(proposal: &Proposal) -> u32 {
    level_of_name(&proposal.command)
}

/// A node's clock reading in a Pulse.
impl Wire for (NodeId, Timestamp) {
    type Message = pb::pulse::Reading;
    message_in_message!();

    fn to_message(&self) -> pb::pulse::Reading {
        let (node_id, Timestamp(time)) = *self;
        pb::pulse::Reading { node_id, time }
    }

    fn from_message(reading: pb::pulse::Reading, _: &'static str) -> Result<Self, DecodeError> {
        Ok((reading.node_id, Timestamp(reading.time)))
    }
}
