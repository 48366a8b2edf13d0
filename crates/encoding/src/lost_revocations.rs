//! The encoding of the revocations that a restore has undone.

use kms_domain::model::lost_revocations::{
    Decision, LostAlias, LostIamSetting, LostKeyPolicy, LostKeyTag, LostKmipState, LostRevocation,
    NewerIamResource, Revocation,
};
use kms_proto::internal::state::v1 as pb;
use pb::lost_revocation_row::Revocation as Variant;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages, numbers, scalar_in_message};

numbers! {
    Decision { Undecided, Accepted }
}

messages! {
    LostRevocation => LostRevocationRow { id, revocation, decision };
    NewerIamResource => NewerIamResource { id, arn };
    LostKeyPolicy => LostKeyPolicy { key, restored, later };
    LostKeyTag => LostKeyTag { key, name, restored, later };
    LostAlias => LostAlias { alias, restored, later };
    LostKmipState => LostKmipState { key, later };
    LostIamSetting => LostIamSetting { id, setting, restored, later };
}

/// Maps each kind of revocation to the protobuf variant of the same name.
macro_rules! revocations {
    ($($kind:ident),+) => {
        impl Wire for Revocation {
            type Message = Variant;
            message_in_message!();

            fn to_message(&self) -> Variant {
                match self {
                    $(Self::$kind(content) => Variant::$kind(content.to_message()),)+
                }
            }

            fn from_message(message: Variant, name: &'static str) -> Result<Self, DecodeError> {
                Ok(match message {
                    $(Variant::$kind(content) => Self::$kind(Wire::from_message(content, name)?),)+
                })
            }
        }
    };
}

revocations! {
    Key, KeyPolicy, KeyTag, Alias, Grant, KmipValue, KmipState, Account, InactiveAccessKey, DeletedAccessKey,
    IamSetting, IamResource, Block, Offer, ProxyCredential, Certificates, Peer, Manual, Grants,
    NewerIamResource
}
