//! The encoding of basic values: ids, ARNs, specs, tags and epochs.

use kms_domain::model::error::StateProblem;
use kms_domain::model::identity::{AccessKeyStatus, AccountStatus};
use kms_domain::model::key::{KeyName, PendingRotation, RotationKind, WrappedMaterial};
use kms_domain::model::multi_region::{RecordStamp, ReplicaPhase, Role};
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{
    AliasArn, Epoch, ImportType, KeyArn, KeyId, KeyOrigin, KeySpec, KeyUsage, WrappingAlgorithm,
    WrappingKeySpec,
};
use kms_proto::internal::state::v1 as pb;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages, numbers, scalar_in_message};

messages! {
    KeyId => KeyId { kind, bytes };
    KeyName => KeyName { account, key_id };
    AliasArn => AliasArn { region, account, alias };
    Epoch => Epoch { counter, region, incarnation };
    RecordStamp => RecordStamp { epoch, shared_revision };
    PendingRotation => PendingRotation { material_id, kind, started };
    WrappedMaterial => WrappedMaterial { wrapping_key, bytes };
}

numbers! {
    KeyIdKind { Uuid, MultiRegion }
    KeySpec {
        SymmetricDefault, Rsa2048, Rsa3072, Rsa4096, EccNistP256, EccNistP384, EccNistP521, EccSecgP256k1,
        EccNistEdwards25519, Hmac224, Hmac256, Hmac384, Hmac512, MlDsa44, MlDsa65, MlDsa87, MlKem512, MlKem768,
        MlKem1024, Kmip,
    }
    KeyUsage { EncryptDecrypt, SignVerify, GenerateVerifyMac, KeyAgreement, EncapsulateDecapsulate }
    KeyOrigin { AwsKms, External, AwsCloudHsm, ExternalKeyStore, Kmip }
    RotationKind { Automatic, OnDemand }
    Role { Primary, Replica }
    ReplicaPhase { Creating, Active }
    AccountStatus { Active, Disabled, Deleted }
    AccessKeyStatus { Active, Inactive, Deleted }
    ImportType { New, Existing }
    WrappingAlgorithm { RsaesOaepSha1, RsaesOaepSha256, RsaAesKeyWrapSha1, RsaAesKeyWrapSha256 }
    WrappingKeySpec { Rsa2048, Rsa3072, Rsa4096 }
    StateProblem {
        PendingDeletion, PendingReplicaDeletion, NotPendingDeletion, PendingImport, Unavailable, Creating, Updating,
        RotationPending, NoImportedMaterialToRotateTo, ImportedMaterialPending, Destroyed, Offered,
    }
}

impl Wire for KeyArn {
    type Message = pb::KeyArn;
    message_in_message!();

    fn to_message(&self) -> pb::KeyArn {
        let name = KeyName {
            account: self.account,
            key_id: self.key_id,
        };
        pb::KeyArn {
            region: self.region.to_field(),
            key: name.to_field(),
        }
    }

    fn from_message(message: pb::KeyArn, name: &'static str) -> Result<Self, DecodeError> {
        let KeyName { account, key_id } = Field::from_field(message.key, name)?;
        Ok(Self {
            region: Field::from_field(message.region, name)?,
            account,
            key_id,
        })
    }
}

/// A tag, in a key or in a request.
impl Wire for (String, String) {
    type Message = pb::Tag;
    message_in_message!();

    fn to_message(&self) -> pb::Tag {
        let (key, value) = self.clone();
        pb::Tag { key, value }
    }

    fn from_message(tag: pb::Tag, _: &'static str) -> Result<Self, DecodeError> {
        Ok((tag.key, tag.value))
    }
}
